"""Checks a built image by its archive (``docker save``): labels, bill of materials, what is left out.

::

    python3 hack/image/check.py image.tar [SBOM]

Prints a line about it, or every problem, and then fails. Copies its bill of materials to the file SBOM.
"""

import json
import re
import stat
import sys
import tarfile
import tomllib
from collections.abc import Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import IO, Any
from urllib.parse import unquote

ROOT = Path(__file__).parents[2]
HOME = "opt/numaplace/"
BILL = f"{HOME}sbom.cdx.json"
LABELS = ("title", "description", "licenses", "version", "revision", "base.name")
PREFIX = "org.opencontainers.image."
NEEDS_BYTECODE = re.compile(r"(.*/site-packages/numaplace/(.*/)?|.*/lib/python3\.\d+/(asyncio/)?)\w+\.py")
"""Our own modules, and a sample of the standard library: its top level and one package."""


def normal(name: str) -> str:
    """Return the name of a Python package as PyPI compares it."""
    return re.sub(r"[-_.]+", "-", name).lower()


def locked() -> Mapping[str, str]:
    """Return name -> version of the locked dependencies."""
    text = (ROOT / "requirements/run.lock").read_text()
    return {normal(name): version for name, version in re.findall(r"^([\w.-]+)==(\S+)", text, re.M)}


def of_config(config: Mapping[str, Any]) -> Iterator[str]:
    """Give what is wrong with labels, user and entry point."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    labels = config.get("Labels", {})
    for name in LABELS:
        if not labels.get(f"{PREFIX}{name}"):
            yield f"the label {PREFIX}{name} is missing"
    for label, wanted in (("version", project["version"]), ("licenses", project["license"])):
        if labels.get(f"{PREFIX}{label}") != wanted:
            yield f"{PREFIX}{label} is not {wanted}"
    if config.get("Entrypoint") != ["numaplace"]:
        yield f"the entry point is {config.get('Entrypoint')}"
    if not any(one.startswith(f"PATH=/{HOME}bin:") for one in config.get("Env", ())):
        yield "numaplace is not first in PATH"
    if "9477/tcp" not in config.get("ExposedPorts", {}):
        yield "the port 9477 is not exposed"


def of_bill(bill: Mapping[str, Any]) -> Iterator[str]:
    """Give what the bill of materials lacks."""
    urls = [one.get("purl", "") for one in bill["components"]]
    found = re.findall(r"^pkg:pypi/([^@]+)@(\S+)$", "\n".join(urls), re.M)
    python = {normal(name): version for name, version in found}
    if lacking := locked().items() - python.items():
        yield f"the bill lacks {sorted(lacking)}"
    if more := python.keys() - locked().keys() - {"numaplace"}:
        yield f"the bill has {sorted(more)}, which are not locked"
    if not any(url.startswith("pkg:deb/debian/libc6@") for url in urls):
        yield "the bill has no packages of the base image"
    if not any(re.match(r"pkg:(generic/python|deb/debian/python3[\w.-]*)@", url) for url in urls):
        yield "the bill has no interpreter"
    if bill["metadata"]["component"]["name"] != "numaplace":
        yield "the bill is not about numaplace"


def of_files(files: Mapping[str, tarfile.TarInfo]) -> Iterator[str]:
    """Give what should not be in our own layer."""
    for name in files:
        if not name.startswith(HOME.split("/")[0]):
            yield f"{name} is in our layer"


def of_bytecode(files: Collection[str]) -> Iterator[str]:
    """Give the modules that each process would have to compile, because the root is read-only."""
    compiled = {
        re.sub(r"__pycache__/(\w+)\.cpython-\d+\.pyc$", r"\1.py", name)
        for name in files
        if name.endswith(".pyc")
    }
    for name in files:
        if NEEDS_BYTECODE.fullmatch(name) and name not in compiled:
            yield f"{name} is not compiled"


def of_system_packages(bill: Mapping[str, Any], files: Collection[str]) -> Iterator[str]:
    """Give the Debian packages that the bill of materials lists, and the image lacks."""
    urls = "\n".join(one.get("purl", "") for one in bill["components"])
    listed = set(map(unquote, re.findall(r"^pkg:deb/\w+/([^@]+)@", urls, re.M)))
    installed = re.findall(r"^var/lib/dpkg/info/(.+?)(?::\w+)?\.list$", "\n".join(files), re.M)
    if absent := listed.difference(installed):
        yield f"the bill has {sorted(absent)}, which are not installed"


def of_all_files(files: Mapping[str, tarfile.TarInfo]) -> Iterator[str]:
    """Give what should be nowhere in the image, its base included."""
    for name, file in files.items():
        if file.isfile() and file.mode & (stat.S_ISUID | stat.S_ISGID | stat.S_IWOTH):
            yield f"{name} has the mode {file.mode:o}"
    if any(re.search(r"/site-packages/(pip|setuptools)/", name) for name in files):
        yield "pip or setuptools is left"


def member(archive: tarfile.TarFile, name: str) -> IO[bytes]:
    """Return a file of the archive."""
    found = archive.extractfile(name)
    if found is None:
        raise KeyError(name)
    return found


def visible_files(image: tarfile.TarFile, layers: Iterable[str]) -> dict[str, tarfile.TarInfo]:
    """Return what a container sees: a layer replaces files of those below, and hides some by whiteouts."""
    files: dict[str, tarfile.TarInfo] = {}
    for name in layers:
        with tarfile.open(fileobj=member(image, name)) as layer:
            own = {one.name.removeprefix("./"): one for one in layer}
        whiteouts = [one for one in own if "/.wh." in f"/{one}"]
        hidden = tuple(f"{one.removesuffix('/.wh..wh..opq').replace('.wh.', '')}/" for one in whiteouts)
        files = {one: file for one, file in files.items() if not f"{one}/".startswith(hidden)}
        files |= {one: file for one, file in own.items() if one not in whiteouts}
    return files


def check(file: Path, copy: Path | None = None) -> tuple[list[str], str]:
    """Return the problems, and a line about the image."""
    with tarfile.open(file) as image:
        (manifest,) = json.load(member(image, "manifest.json"))
        config = json.load(member(image, manifest["Config"]))["config"]
        with tarfile.open(fileobj=member(image, manifest["Layers"][-1])) as layer:
            names = {one.name.removeprefix("./"): one for one in layer}
            if BILL not in names:
                return [*of_config(config), f"{BILL} is missing"], ""
            bill = json.load(member(layer, names[BILL].name))
        if copy:
            copy.write_text(json.dumps(bill, indent=2) + "\n")
        visible = visible_files(image, manifest["Layers"])
    problems = [
        *of_config(config),
        *of_bill(bill),
        *of_files(names),
        *of_all_files(visible),
        *of_bytecode(visible),
        *of_system_packages(bill, visible),
    ]
    size = sum(one.size for one in names.values())
    return problems, (
        f"{config['Labels'][f'{PREFIX}version']}, our layer {size / 1e6:.0f} MB in {len(names)} files, "
        f"{len(bill['components'])} components in its bill of materials"
    )


def main(archive: str, sbom: str = "") -> int:
    """Print what is wrong or what it is; return the exit code."""
    problems, line = check(Path(archive), Path(sbom) if sbom else None)
    sys.stdout.write("".join(f"image: {one}\n" for one in problems or [line]))
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
