"""Case files of the device tests."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest
from numaplace.adapters.host.spec import DeclaredSpec, GpuSpec, SriovSelectors, SriovSpec
from numaplace.config.yamlfile.names import PF_NAME, ROOT_DEVICE
from yaml_text import read_yaml

CASES = Path(__file__).parents[2] / "cases/devices"


def record(kind: str, fields: Mapping[str, Any]) -> Any:
    """Build a source's spec from plain data. ``any_of`` lists several sets of SR-IOV selectors."""
    if kind == "sriov":
        return SriovSpec(tuple(map(_selectors, fields.get("any_of", [fields]))))
    return {"gpu": GpuSpec, "declared": DeclaredSpec}[kind](**_plain(fields))


def _selectors(fields: Mapping[str, Any]) -> SriovSelectors:
    plain = _plain(fields)
    for key, read in (("pf_names", PF_NAME), ("root_devices", ROOT_DEVICE)):
        if key in plain:
            plain[key] = tuple(map(read.parse, plain[key]))
    return SriovSelectors(**plain)


def _plain(fields: Mapping[str, Any]) -> dict[str, Any]:
    return {key: tuple(value) if isinstance(value, list) else value for key, value in fields.items()}


def cases(name: str) -> Sequence[Any]:
    """Read a case file as pytest parameters, named by `name` or by their content."""
    rows = read_yaml((CASES / name).read_text(encoding="utf-8"))
    return [pytest.param(row, id=str(row.get("name") or list(row.values())[1])) for row in rows]
