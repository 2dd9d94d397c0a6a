"""Decides whether a deleted pod *comes back*: its controller replaces it, and it loses no work by that.

numaplace chooses only such pods for recreation. Other advice to delete a pod says that it may not come back
(``core.model.prices.DELETION_PRICE``).
"""

from __future__ import annotations

from collections.abc import Mapping

from numaplace.core.scheduling.choice import INDEX_LABEL, is_replica

_NOT_REPLACING = frozenset({"Node", "Pod", "Service", "VirtualMachineInstance"})
"""The kinds of owner that do not bring a pod back, whatever its ``restartPolicy`` is.

A Node owns a static pod's mirror. A Service owns every pod of a virtual cluster, including the bare ones.
"""


def comes_back(controller_kind: str, *, restart_policy: str | None, labels: Mapping[str, str | None]) -> bool:
    """``controller_kind`` is the kind of the owner with ``controller: true``, and empty for a bare pod.

    Many operators replace pods, so their kinds cannot be listed. The rule is that of ``is_replica``, except
    that a StatefulSet's first pod comes back like its siblings.
    """
    if not controller_kind or controller_kind in _NOT_REPLACING or controller_kind.endswith("Job"):
        return False
    return is_replica({controller_kind}, restart_policy=restart_policy, labels={**labels, INDEX_LABEL: None})
