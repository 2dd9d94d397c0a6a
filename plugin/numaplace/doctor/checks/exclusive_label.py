"""Reports the pods whose label for exclusive CPUs is missing, has no effect, or has changed."""

from collections.abc import Iterator, Sequence

from numaplace.api.nri import HintedPod
from numaplace.core.model.exclusive_label import EXCLUSIVE_LABEL, REQUIREMENT
from numaplace.core.model.prices import DELETION_PRICE
from numaplace.core.pinning.label_hints import LabelHint
from numaplace.doctor.findings import Finding, itemized


def label_hints(pods: Sequence[HintedPod]) -> Iterator[Finding]:
    def named(hint: LabelHint) -> list[str]:
        return [f"{pod.namespace}/{pod.pod} {pod.message}" for pod in pods if pod.reason == hint]

    if found := named(LabelHint.MISSING):
        yield Finding.warning(
            "databases-unpinned",
            f"stateful pods with whole CPUs are not pinned: {len(found)}",
            itemized(found),
            f'add the label {EXCLUSIVE_LABEL}: "false" to leave them so, or "true" to pin them. In a pod '
            f"template, either one replaces the pods. {DELETION_PRICE}",
        )
    if found := named(LabelHint.INEFFECTIVE):
        yield Finding.warning(
            "label-without-effect",
            f"pods with the label {EXCLUSIVE_LABEL} get no exclusive CPUs: {len(found)}",
            itemized(found),
            f"remove the label, or give a container {REQUIREMENT}",
        )
    if found := named(LabelHint.CHANGED):
        yield Finding.warning(
            "label-changed",
            f"the label {EXCLUSIVE_LABEL} has changed on running pods, which keep their CPUs: {len(found)}",
            itemized(found),
            f"undo the change, or make it in the pod template and recreate the pods. {DELETION_PRICE}",
        )
