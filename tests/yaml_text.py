"""Read and write the tests' own YAML with libyaml, which is ten times as fast."""

from typing import Any

import yaml

_LOADER = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
_DUMPER = getattr(yaml, "CSafeDumper", yaml.SafeDumper)


def read_yaml(text: str) -> Any:
    return yaml.load(text, Loader=_LOADER)


def read_all_yaml(text: str) -> list[Any]:
    return list(yaml.load_all(text, Loader=_LOADER))


def write_all_yaml(documents: list[Any]) -> str:
    return yaml.dump_all(documents, Dumper=_DUMPER, sort_keys=False)


def write_yaml(document: Any) -> str:
    return yaml.dump(document, Dumper=_DUMPER)
