"""The tree in the page on architecture is the tree of the package."""

import pkgutil
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from numaplace.config.settings import settings

ROOT = Path(__file__).resolve().parents[2]
PACKAGE = ROOT / "plugin" / "numaplace"
PAGE = (ROOT / "docs/internals/architecture.md").read_text()


def directories(tree: str) -> Iterator[str]:
    """The directories that begin each line; two spaces of indentation are one level."""
    parents: list[str] = []
    for indent, names in re.findall(r"^( *)((?:[a-z_]+/ *)+)", tree, re.MULTILINE):
        del parents[len(indent) // 2 :]
        yield from ("".join([*parents, name]).rstrip("/") for name in names.split())
        parents.append(names.split()[0])


def test_the_map_has_every_directory_of_the_levels_that_it_shows() -> None:
    [tree] = re.findall(r"## The map\n\n```text\n(.*?)```", PAGE, re.DOTALL)
    shown = set(directories(tree))
    opened = {Path(name).parent for name in shown}
    packages = (path.parent.relative_to(PACKAGE) for path in PACKAGE.rglob("*/__init__.py"))
    assert shown == {str(package) for package in packages if package.parent in opened}
    assert opened >= {Path(name) for name in (".", "core", "adapters", "daemon", "daemon/features")}


def test_names_on_the_page_exist() -> None:
    """A dotted name that begins with a package is a configuration key, a module or a module's attribute."""
    modules = {
        ".".join(path.relative_to(PACKAGE).with_suffix("").parts).removesuffix(".__init__")
        for path in PACKAGE.rglob("*.py")
    }
    packages = {name.partition(".")[0] for name in modules}
    names = set(re.findall(r"`([a-z_]+(?:\.\w+)+)`", PAGE))
    names -= {"kubelet.sock", *(setting.key for setting in settings())}
    checked = [name for name in sorted(names) if name.partition(".")[0] in packages]
    assert checked
    assert [name for name in checked if not _exists(name, modules)] == []


def _exists(name: str, modules: set[str]) -> bool:
    """The page may omit leading packages: ``steering.publisher`` is in ``daemon``."""
    for module in modules:
        parts = module.split(".")
        for first in range(len(parts)):
            if f"{name}.".startswith(".".join(parts[first:]) + "."):
                with suppress(AttributeError, ImportError):
                    pkgutil.resolve_name(".".join(("numaplace", *parts[:first], name)))
                    return True
    return False
