"""Finds the pod templates in a Kubernetes object of any kind, and the number of pods for each template.

The number of pods is the product of the counts, such as ``replicas``, in all YAML mappings that enclose the
template. This rule fits a RayCluster, LeaderWorkerSet, JobSet, PyTorchJob, MPIJob and Volcano's Job. For
example, ``replicas: 2`` above a group with ``size: 3`` gives six pods. The rule only approximates the
controllers, so a note shows the user the resulting counts.

A template is a PodTemplateSpec, with ``metadata`` and ``spec``, or a *bare* PodSpec, as in KServe and Grove.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from numaplace.config.yamlfile.document import Items, Section, at, items_at, text_at
from numaplace.config.yamlfile.keys import Keys
from numaplace.config.yamlfile.kinds import integer

COUNT = integer(0, 2**31 - 1)
_PATCH = re.compile("override|patch", re.IGNORECASE)
_BARE_KEYS = ("template", "worker", "podSpec")
"""The keys that may hold a bare PodSpec.

Under other keys, a list of containers usually adds sidecars to a pod that the controller defines.
"""


@dataclass(frozen=True, slots=True)
class Template:
    """A PodTemplateSpec. Its optional ``role``, such as ``worker``, distinguishes an object's templates."""

    role: str
    keys: Keys
    replicas: int


def templates_in(kind: str, spec: Keys) -> tuple[list[Template], list[str]]:
    """Return an object's templates, and the paths of the ``resources`` fields that are not read.

    Such fields are outside of any complete template, for example in a patch.
    """
    search = _Search(kind)
    search.visit(spec, spec.section, role="", replicas=1)
    return search.templates, search.unread


class _Search:
    def __init__(self, kind: str) -> None:
        self.templates: list[Template] = []
        self.unread: list[str] = []
        self._is_kserve = kind.startswith("LLMInferenceService")
        self._is_role_based = kind.startswith("RoleBasedGroup")
        self._role_templates: dict[str, Keys] = {}

    def visit(self, keys: Keys, labelled: Section, *, role: str, replicas: int) -> None:
        """Search a YAML mapping for pod templates, recursively.

        A bare PodSpec has no metadata, so it takes the labels and annotations of the mapping ``labelled``.
        """
        replicas *= _factor(keys) * self._group_size(keys)
        for entry in keys.mappings("roleTemplates") if self._is_role_based else ():
            if template := entry.mapping("template"):
                self._role_templates[text_at(entry.section, "name")] = template
        for name, child in _children(keys):
            if self._is_role_based and name == "roleTemplates":
                continue  # They have pods only through the roles that refer to them.
            section = child.section
            in_list = isinstance(at(keys.section, name), Items)
            named = text_at(section, "name") or text_at(section, "groupName") if in_list else ""
            own_role, count = _label(named or _role_of(name)) or role, replicas * _share(keys, name, named)
            if _PATCH.search(name) or (name == "resources" and _has_amounts(section)):
                self.unread += _resources_in(name, child)
            elif name == "templateRef" and (shared := self._role_templates.get(text_at(section, "name"))):
                self._add(Template(role, shared, count))
                self.unread += _resources_in(name, child)
            elif items_at(section, "spec", "containers"):
                self._add(Template(own_role, child, count))
            elif name in _BARE_KEYS and not in_list and items_at(section, "containers"):
                if self._is_kserve and name == "worker":
                    own_role, count = _label(f"{role}-worker"), count * _kserve_workers(keys)
                self._add(Template(own_role, _as_template(keys, name, labelled), count))
            else:
                # KServe's spec.replicas counts the decode pods only, not the prefill or router below it.
                count = 1 if self._is_kserve else count
                self.visit(child, labelled if name == "spec" else section, role=own_role, replicas=count)

    def _add(self, template: Template) -> None:
        """Record a template if all its containers have names.

        A container without a name shows that the template is partial, and that a controller completes it. The
        template's ``resources`` fields are then reported in ``unread``.
        """
        containers = items_at(template.keys.section, "spec", "containers")
        if containers and all(text_at(container, "name") for container in containers):
            self.templates.append(template)
        else:
            self.unread += _resources_in("", template.keys)

    def _group_size(self, keys: Keys) -> int:
        """Return the number of pods in one replica of a RoleBasedGroup's role.

        For other kinds, return 1 and ignore the key ``size``, which may be a number of bytes there.
        """
        if not self._is_role_based:
            return 1
        return _count(keys.mapping("leaderWorkerSet") or keys, "size", 1)


def _children(keys: Keys) -> Iterator[tuple[str, Keys]]:
    """Yield the mappings in a mapping and in its lists, each with its key."""
    for name, node in keys.section.entries.items():
        for number, child in enumerate(node.items) if isinstance(node, Items) else [(None, node)]:
            if isinstance(child, Section):
                path = keys.path(name if number is None else f"{name}[{number}]")
                yield name, Keys(child, path, keys.problems)


def _has_amounts(resources: Section) -> bool:
    """Return whether ``resources`` belongs to a container. A volume claim requests only ``storage``."""
    amounts = (at(resources, "requests"), at(resources, "limits"))
    return any(isinstance(some, Section) and some.entries.keys() - {"storage"} for some in amounts)


def _resources_in(name: str, keys: Keys) -> Iterator[str]:
    if name == "resources" and _has_amounts(keys.section):
        yield keys.key
    for child in _children(keys):
        yield from _resources_in(*child)


def _as_template(parent: Keys, name: str, labelled: Section) -> Keys:
    """Wrap the bare PodSpec under the key ``name`` in a PodTemplateSpec.

    Error messages still show the path that the PodSpec has in the file.
    """
    spec = parent.section.entries[name]
    metadata = {key: node for key, node in labelled.entries.items() if key in ("labels", "annotations")}
    section = Section(spec.where, {"metadata": Section(labelled.where, metadata), "spec": spec})
    return Keys(section, parent.key, parent.problems, written_as={"spec": name})


def _count(keys: Keys, name: str, default: int) -> int:
    # Ignore a value that is not a number. Some kinds put a mapping or an expression under the same key.
    text = text_at(keys.section, name)
    return keys.value(name, COUNT, default) if re.fullmatch(r"-?[0-9.]+", text) else default


def _factor(keys: Keys) -> int:
    """Return the factor by which a mapping's counts, such as ``replicas``, multiply its templates."""
    least = _count(keys, "minReplicas", -1)
    replicas = max(_count(keys, "replicas", _count(keys, "instances", 1 if least < 0 else least)), least)
    parallelism = _count(keys, "parallelism", 1)
    parallel = (
        min(parallelism, _count(keys, "completions", parallelism)) if at(keys.section, "template") else 1
    )
    group = _count(keys, "numOfHosts", 1) * max(_count(keys, "podGroupSize", 1), 1)
    return min(replicas, _count(keys, "maxReplicas", replicas)) * group * parallel


def _share(keys: Keys, name: str, item: str) -> int:
    """Return a factor for the number of pods that applies to only one child of the mapping.

    The child is under the key ``name``. If that key holds a list, the child is the entry named ``item``.
    """
    if name == "workerTemplate":
        # A LeaderWorkerSet's size includes the leader.
        has_leader = bool(items_at(keys.section, "leaderTemplate", "spec", "containers"))
        return max(keys.value("size", COUNT, 1) - has_leader, 0)
    if name == "cliques":
        # Grove repeats the cliques of a scaling group.
        for group in keys.mappings("podCliqueScalingGroups"):
            if item in map(text_at, items_at(group.section, "cliqueNames")):
                return _count(group, "replicas", 1)
    return 1


def _kserve_workers(keys: Keys) -> int:
    """Return the number of worker pods in one replica of a KServe service.

    The replica's size (``ParallelismSpec.GetSize``) includes the leader, which is subtracted.
    """
    size = 1
    if parallelism := keys.mapping("parallelism"):
        ranks, ranks_per_pod = _count(parallelism, "data", 0), _count(parallelism, "dataLocal", 0)
        size = (
            ranks // max(ranks_per_pod, 1) if ranks or ranks_per_pod else _count(parallelism, "pipeline", 1)
        )
    return max(size, 1) - bool(items_at(keys.section, "template", "containers"))


def _role_of(key: str) -> str:
    """Derive a role from a key: ``headGroupSpec`` gives ``head``, and ``template`` gives none."""
    if key.endswith("Pattern"):  # It says how a RoleBasedGroup's role is deployed.
        return ""
    return re.sub(r"(?i)(group|pod|job)?(template|spec)?$", "", key, count=1)


def _label(text: str) -> str:
    return re.sub(r"[^a-z0-9]+", "-", text.lower()).strip("-")[:63]
