"""The tree in the page on architecture is the tree of the package."""

from __future__ import annotations

import pkgutil
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from numaplace.config.settings import settings

ROOT = Path(__file__).resolve().parents[2]
PACKAGE = ROOT / "plugin" / "numaplace"
PAGE = (ROOT / "docs/architecture.md").read_text()


def folders(tree: str) -> Iterator[str]:
    """The folders of the tree: those of one level deeper belong to the one before."""
    parent = ""
    for line in tree.splitlines():
        names = re.findall(r"([a-z]+)/(?=\s|$)", line)
        if line.startswith(" "):
            yield from (f"{parent}/{name}" for name in names)
        else:
            parent = names[0]
            yield parent


def test_the_tree_is_the_tree() -> None:
    [tree] = re.findall(r"## The tree\n\n```text\n(.*?)```", PAGE, re.DOTALL)
    packages = {str(path.parent.relative_to(PACKAGE)) for path in PACKAGE.rglob("__init__.py")} - {"."}
    assert set(folders(tree)) == packages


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
