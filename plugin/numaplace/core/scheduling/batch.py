"""Recognizes the pods of batch schedulers and of distributed jobs, by their labels and annotations."""

from collections.abc import Mapping
from enum import StrEnum

KUEUE_QUEUE_LABEL = "kueue.x-k8s.io/queue-name"
KUEUE_POD_SET_LABEL = "kueue.x-k8s.io/podset"
"""Kueue adds it to the pods of a workload that it admits."""

KUEUE_PREFERRED_TOPOLOGY = "kueue.x-k8s.io/podset-preferred-topology"
"""This annotation asks Kueue to keep a group of pods (a *gang*) together, for example in one rack.

It is only a preference, and the pods' preferred node affinity can override it. That includes numaplace's
*avoid* terms, which only keep a pod off nodes that cannot align it (``affinity``). Kueue ranks racks by the
sum of their nodes' affinity scores. If the best rack cannot hold the gang, Kueue gives up the preferred
topology (``findLevelWithFitDomains``).

For example, a gang has four pods with 2 GPUs each. Two racks each have two nodes with 2 free GPUs, and a
third rack has one empty node. The first two racks outrank the third, so the gang is spread over both. For a
required topology, Kueue tries every rack.
"""

KUEUE_TOPOLOGY_ANNOTATIONS = (
    "kueue.x-k8s.io/podset-required-topology",
    KUEUE_PREFERRED_TOPOLOGY,
    "kueue.x-k8s.io/podset-unconstrained-topology",
    "kueue.x-k8s.io/podset-slice-required-topology",
    "kueue.x-k8s.io/podset-slice-required-topology-constraints",
)
"""If a pod has one of these annotations, Kueue's topology-aware scheduling places it.

The chart's admission policy repeats this list.
"""

_GANG_KEYS = (
    "kueue.x-k8s.io/pod-group-name",
    "jobset.sigs.k8s.io/jobset-name",
    "training.kubeflow.org/job-name",
    "leaderworkerset.sigs.k8s.io/group-key",
    "leaderworkerset.sigs.k8s.io/name",
    "ray.io/cluster",
)
_GANG_SIZE_KEYS = ("kueue.x-k8s.io/pod-group-total-count", "leaderworkerset.sigs.k8s.io/size")
_JOB_INDEX_KEY = "batch.kubernetes.io/job-completion-index"

GANG_METADATA_KEYS = (*_GANG_KEYS, *_GANG_SIZE_KEYS, _JOB_INDEX_KEY)
"""The labels and annotations that ``is_in_gang`` reads."""


class BatchScheduler(StrEnum):
    """The batch schedulers for which the manual has a recipe."""

    KAI = "KAI"
    KUEUE = "Kueue"
    VOLCANO = "Volcano"


_BY_SCHEDULER_NAME = {"kai-scheduler": BatchScheduler.KAI, "volcano": BatchScheduler.VOLCANO}


def batch_scheduler_of(scheduler_name: str, *, has_kueue_label: bool) -> BatchScheduler | None:
    """Return a pod's batch scheduler. Kueue only admits pods, so it has no scheduler name."""
    return _BY_SCHEDULER_NAME.get(scheduler_name, BatchScheduler.KUEUE if has_kueue_label else None)


def is_in_gang(metadata: Mapping[str, str], *, has_subdomain: bool) -> bool:
    """Return whether the pod belongs to a *gang*: pods that can work only once all of them run.

    ``metadata`` has the pod's labels and annotations. The pods of an Indexed Job may be independent of each
    other. They count as a gang only if they have a subdomain, which gives them DNS names to reach each other.
    """
    if {metadata[key] for key in _GANG_SIZE_KEYS if key in metadata} == {"1"}:
        return False
    return any(metadata.get(key) for key in _GANG_KEYS) or (has_subdomain and _JOB_INDEX_KEY in metadata)
