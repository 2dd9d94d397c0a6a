"""Evaluates label selectors, and builds the selector that ``kubectl drain`` needs to evict certain pods."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

Labels = Mapping[str, str]

_REVISION_KEYS = frozenset({"pod-template-hash", "controller-revision-hash"})
_NAME_KEYS = frozenset({"app", "app.kubernetes.io/name"})


@dataclass(frozen=True, slots=True)
class Expression:
    """An item of ``matchExpressions``. A pair of ``matchLabels`` has the operator ``In``."""

    key: str
    operator: str
    values: tuple[str, ...] = ()

    def matches(self, labels: Labels) -> bool:
        """Follow ``Requirement.Matches`` of apimachinery."""
        value = labels.get(self.key)
        if value is None:
            return self.operator in ("NotIn", "DoesNotExist")
        match self.operator:
            case "In":
                return value in self.values
            case "NotIn":
                return value not in self.values
            case "Gt" | "Lt":
                return self._compares(value)
        return self.operator == "Exists"

    def _compares(self, value: str) -> bool:
        try:
            (limit,) = map(int, self.values)
            return int(value) > limit if self.operator == "Gt" else int(value) < limit
        except ValueError:
            return False


Selector = tuple[Expression, ...]
"""All expressions must match, so the empty selector matches every object."""

NO_OBJECT: Selector = (Expression("", "In"),)


def matches(selector: Selector, labels: Labels) -> bool:
    return all(expression.matches(labels) for expression in selector)


def exact_selector(selected: Sequence[Labels], others: Iterable[Labels]) -> str | None:
    """Return a selector that matches all ``selected`` pods and none of the ``others``, or ``None``.

    ``kubectl drain`` can select pods only by labels, and not by name or namespace. The result is ``None`` if
    no labels tell the two sets of pods apart.

    Other pods may reach the node before the command runs, and the selector should not match them either. So
    it always includes the revision label of the selected pods, such as ``pod-template-hash``. If they have no
    revision label, it includes all labels that they have in common.
    """
    common = dict(set.intersection(*(set(labels.items()) for labels in selected)))
    if not common:
        return None
    required = set(common)
    if required & _REVISION_KEYS:
        required &= _REVISION_KEYS | _NAME_KEYS
    absent: set[str] = set()
    for labels in others:
        differing = {key for key, value in common.items() if labels.get(key) != value}
        if differing & required or absent & labels.keys():
            continue
        if differing:
            required.add(min(differing))
        elif further := set(labels).difference(*selected):
            absent.add(min(further))
        else:
            return None
    terms = [f"{key}={common[key]}" for key in sorted(required)] + [f"!{key}" for key in sorted(absent)]
    return ",".join(terms)
