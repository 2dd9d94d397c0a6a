"""Per-resource score weights: KEP-6007's ``numa-score-weights``, for example ``cpu=3,nvidia.com/gpu=6``."""

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from functools import partial

from numaplace.core.model.names import CPU, HUGEPAGES_PREFIX, MEMORY, ResourceName, is_extended_resource
from numaplace.util.errors import OptionError

DEFAULT_WEIGHT = 1
MAX_WEIGHT = 100
ALLOWED = f"resource=weight, each resource once, with a whole number from 0 to {MAX_WEIGHT}"

_DIGITS = re.compile(r"[0-9]+")
_NEGATIVE = re.compile(r"-[0-9]+(\.[0-9]*)?")
_FRACTION = re.compile(r"[0-9]*\.[0-9]+|[0-9]+\.")
_SIGN = re.compile(r"=\s*(?:\+(?=[0-9])|-(?=0+\b))")
"""A sign that changes nothing; Go's ``Atoi`` accepts it."""
_BLANKS = " \t\r\n"


@dataclass(frozen=True, slots=True)
class Weights:
    """How much each resource counts in a score. A weight of 0 excludes the resource.

    ``entries`` are (resource, weight), sorted by name. All other resources have the weight ``unnamed``.
    ``parse_weights`` and ``weights_from_mapping`` validate the entries.
    """

    entries: tuple[tuple[ResourceName, int], ...] = ()
    unnamed: int = DEFAULT_WEIGHT
    _table: Mapping[str, int] = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "_table", dict(self.entries))

    def of(self, resource: ResourceName) -> int:
        return self._table.get(resource, self.unnamed)

    @property
    def text(self) -> str:
        """The canonical option string, sorted by name. It is empty if there are no entries."""
        return ",".join(f"{name}={weight}" for name, weight in self.entries)


def parse_weights(text: str) -> Weights:
    """Parse ``resource=weight`` pairs, separated by commas; blanks and empty entries are skipped.

    Names are not checked against the node: the weight of an unknown resource has no effect (KEP-6007). Raises
    one ``OptionError`` that names every invalid entry, and describes the valid format.
    """
    return _collect(partial(_split, entry) for entry in text.split(",") if entry.strip(_BLANKS))


KUBELET_DEFAULT = Weights(((CPU, 1), (MEMORY, 1)), unnamed=0)
"""The weights of kubelet 1.38 without ``numa-score-weights`` (``defaultNUMAScoreWeights``)."""


def parse_kubelet_weights(text: str) -> Weights:
    """Parse the option as kubelet 1.38 does (``parseNUMAScoreWeights``): unnamed resources do not count.

    Raises ``OptionError`` as ``parse_weights`` does, and for a name that no resource can have.
    """
    entries = parse_weights(_SIGN.sub("=", text)).entries
    for name, _ in entries:
        if (
            name not in (CPU, MEMORY)
            and not name.startswith(HUGEPAGES_PREFIX)
            and not is_extended_resource(name)
        ):
            raise OptionError(
                f'"{name}" is not a resource: expected cpu, memory, hugepages-<size> or domain/name'
            )
    return Weights(entries, unnamed=0) if entries else KUBELET_DEFAULT


def weights_from_mapping(mapping: Mapping[str, object]) -> Weights:
    """Make weights from a YAML map of resource to integer. Raises ``OptionError`` like ``parse_weights``."""
    return _collect(partial(_entry, name, value) for name, value in mapping.items())


class _EntryError(Exception):
    """One entry of the weights is invalid. The message names the entry and the reason."""

    def __init__(self, entry: str, reason: str) -> None:
        super().__init__(f'invalid entry "{entry}" ({reason})')


def _collect(entries: Iterable[Callable[[], tuple[str, int]]]) -> Weights:
    found: dict[ResourceName, int] = {}
    problems: list[str] = []
    for read in entries:
        try:
            name, weight = read()
        except _EntryError as error:
            problems.append(str(error))
            continue
        resource = ResourceName(name)
        if resource in found:
            problems.append(str(_EntryError(f"{name}={weight}", f'duplicate resource "{name}"')))
        found[resource] = weight
    if problems:
        raise OptionError(f"{', '.join(problems)}: expected {ALLOWED}")
    return Weights(tuple(sorted(found.items())))


def _split(entry: str) -> tuple[str, int]:
    entry = entry.strip(_BLANKS)
    name, separator, value = (part.strip(_BLANKS) for part in entry.partition("="))
    if not separator:
        raise _EntryError(entry, '"=" is missing')
    if not name:
        raise _EntryError(entry, "the resource name is empty")
    if not _DIGITS.fullmatch(value):
        raise _EntryError(entry, _weight_problem(value))
    digits = value.lstrip("0") or "0"
    # Check the length first, because int() raises its own error for thousands of digits.
    if len(digits) > len(str(MAX_WEIGHT)):
        raise _EntryError(entry, f'weight "{value}" is above {MAX_WEIGHT}')
    return name, _in_range(entry, int(digits))


def _entry(name: object, value: object) -> tuple[str, int]:
    entry = f"{name}: {value!r}"
    if not isinstance(name, str):
        raise _EntryError(entry, f'the resource name "{name}" is not a string')
    name = name.strip(_BLANKS)
    if not name:
        raise _EntryError(entry, "the resource name is empty")
    if "=" in name or "," in name:
        raise _EntryError(entry, f'the resource name "{name}" contains "=" or ","')
    if isinstance(value, float):
        raise _EntryError(entry, f'weight "{value}" is fractional')
    if isinstance(value, bool) or not isinstance(value, int):
        raise _EntryError(entry, f'weight "{value}" is not an integer')
    return name, _in_range(entry, value)


def _in_range(entry: str, weight: int) -> int:
    if weight < 0:
        raise _EntryError(entry, f"weight {weight} is negative")
    if weight > MAX_WEIGHT:
        raise _EntryError(entry, f"weight {weight} is above {MAX_WEIGHT}")
    return weight


def _weight_problem(value: str) -> str:
    if not value:
        return "the weight is empty"
    if _NEGATIVE.fullmatch(value):
        return f'weight "{value}" is negative'
    if _FRACTION.fullmatch(value):
        return f'weight "{value}" is fractional'
    return f'weight "{value}" is not an integer'
