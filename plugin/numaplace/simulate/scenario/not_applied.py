"""Notes that warn the user about Kubernetes objects and fields that the simulator ignores.

On a real cluster, such input could change the result. So every ignored object gets a note, unless its kind is
known to have no effect. The note says which object to supply instead.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import product

from numaplace.adapters.kubelet.config.within import CONFIGZ
from numaplace.config.yamlfile.document import Node, Section, at, is_null, text_at
from numaplace.config.yamlfile.kubernetes_fields import names
from numaplace.config.yamlfile.readers import did_you_mean
from numaplace.core.model.exclusive_label import EXCLUSIVE_LABEL, wish_of
from numaplace.core.model.marker import INJECT_LABEL, is_declining
from numaplace.core.model.names import MARKER, ResourceName
from numaplace.core.model.pod import Pod
from numaplace.core.model.text import listed
from numaplace.simulate.scenario.pods import declines_marker, wants_exclusive
from numaplace.simulate.scenario.records import Machine

MOST_NAMED = 5
FOR_PODS = "use the stored pods: kubectl get pods -o yaml"
FOR_SETTINGS = f"use the kubelet's own configuration: {CONFIGZ}"

WITHOUT_EFFECT = names("""
    ClusterRole ClusterRoleBinding ConfigMap CustomResourceDefinition EndpointSlice Endpoints Event Ingress
    Namespace NetworkPolicy PersistentVolume PersistentVolumeClaim PodDisruptionBudget PodMonitor Role
    RoleBinding Secret Service ServiceAccount ServiceMonitor StorageClass
""")
"""These kinds change neither a pod's resources nor a kubelet's settings, except through ``INJECT_LABEL``."""

_NETWORKS = ("k8s.v1.cni.cncf.io/networks", "v1.multus-cni.io/default-network")
_OFF = ("false", "disabled")
_METADATA_PATHS = ((), ("metadata",), ("spec", "jobTemplate", "metadata"))
"""The mappings that have an object's labels and annotations. A pod in the short form has them at its top."""


def advice_for(kind: str, name: str, *, default: str = "") -> str:
    """Return advice on what to supply instead of an object that is not read."""
    if kind == "PerformanceProfile":
        return (
            f"use the KubeletConfig made from it: oc get kubeletconfig performance-{name or 'NAME'} -o yaml"
        )
    if kind == "EC2NodeClass":
        return f"use the NodeConfig in its userData, or {CONFIGZ}"
    return (
        default or f"if it creates or changes pods, {FOR_PODS}; if it configures the kubelet, use {CONFIGZ}"
    )


def changes_on_creation(template: Node) -> Iterator[str]:
    """Yield a warning for each field that may make the API server or a webhook add resources to the pod."""
    if (runtime := text_at(template, "spec", "runtimeClassName")) and is_null(
        at(template, "spec", "overhead")
    ):
        yield f"any overhead of RuntimeClass {runtime} is not added"
    for section in (at(template, "metadata", "annotations"), at(template, "metadata", "labels")):
        for key in section.entries if isinstance(section, Section) else ():
            if key in _NETWORKS:
                yield f"any devices that a webhook injects for {key} are not added"
            elif key.endswith("inject") and text_at(section, key).lower() not in _OFF:
                yield f"any containers that a webhook injects for {key} are not added"


def ignored_label_notes(labelled: Mapping[str, str], why: str) -> Iterator[str]:
    """Yield a note for each Namespace that would add the marker. ``labelled`` is as in ``Manifests``."""
    for name, where in labelled.items():
        yield f"{where}: ignoring the label {INJECT_LABEL} of Namespace {name}: {why}"


def misplaced_label_notes(owner: Node, template: Node, *, subject: str) -> Iterator[str]:
    """Yield a note for each label of numaplace that a cluster would ignore. A pod is its own template."""
    whose = "the pod" if owner is template else "the pod template"

    def misplaced(label: str, counts: Callable[[str], bool], *, effect: str) -> Iterator[str]:
        for path, section, node in product(_METADATA_PATHS, ("labels", "annotations"), (template, owner)):
            if counts(text_at(node, *path, section, label)) and (found := at(node, *path, section, label)):
                yield (
                    f"{found.where}: {subject}: ignoring the {section.removesuffix('s')} {label}: "
                    f"it {effect} only in metadata.labels of {whose}"
                )
                return

    if not declines_marker(template):
        yield from misplaced(INJECT_LABEL, is_declining, effect="opts out")
    if wants_exclusive(template) is None:
        yield from misplaced(EXCLUSIVE_LABEL, lambda value: wish_of(value) is not None, effect="counts")
        if found := at(template, "metadata", "labels", EXCLUSIVE_LABEL):
            allowed = '"true" or "false"'
            yield f"{found.where}: {subject}: ignoring the label {EXCLUSIVE_LABEL}: it must be {allowed}"


def without_nri_notes(pods: Iterable[Pod]) -> Iterator[str]:
    if labelled := [pod.name for pod in pods if pod.wants_exclusive is not None]:
        named = listed(labelled, most=MOST_NAMED)
        yield f"the label {EXCLUSIVE_LABEL} of {named} counts only under placement.enforcement: nri"


def claim_notes(pods: Iterable[Pod]) -> Iterator[str]:
    if claiming := [pod.name for pod in pods if pod.claims]:
        named = listed(claiming, most=MOST_NAMED)
        yield f"ignoring the resource claims of {named}: the kubelet does not align DRA devices"


def missing_resource_notes(pods: Sequence[Pod], machine: Machine) -> Iterator[str]:
    """Yield a note for each requested resource that the node lacks.

    The kubelet ignores such a request, but a scheduler would not send the pod to this node. ``MARKER`` gets
    no note, because numaplace itself provides that resource (``core.model.names``).
    """
    users: dict[ResourceName, list[str]] = {}
    for pod in pods:
        for name, amount in pod.effective_requests.items():
            if amount and "/" in name and name != MARKER and name not in machine.devices:
                users.setdefault(name, []).append(pod.name)
    for name, requesting in users.items():
        yield (
            f"ignoring {name} of {listed(requesting, most=MOST_NAMED)}: node.devices has no such resource"
            f"{did_you_mean(name, machine.devices)}"
        )
