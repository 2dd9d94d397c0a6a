"""Finds a node's KubeletConfiguration and kubelet flags inside other kinds of file.

kubeadm's ConfigMap, kubeadm's multi-document file and the output of ``configz`` contain the whole
configuration. The files of OpenShift, EKS, Talos, K3s and RKE2 contain only a part, which the distribution
merges with its own defaults.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from numaplace.adapters.kubelet.config.flags import parse_flags, with_flags, words_of
from numaplace.adapters.kubelet.config.values import mapping, merge_patch
from numaplace.config.yamlfile.document import plain_documents

KIND = "KubeletConfiguration"
CONFIGZ = "kubectl get --raw /api/v1/nodes/NODE/proxy/configz"
EKS, TALOS, RANCHER, OTHER = "EKS", "Talos", "K3s or RKE2", "the distribution"

_NODEADM = {
    "systemReservedCgroup": "/system",
    "kubeReservedCgroup": "/runtime",
    "kubeReserved": {"cpu": "100m"},
    "evictionHard": {"memory.available": "100Mi"},
}
"""The defaults of EKS, from nodeadm's ``generateKubeletConfig``.

The reserved CPU is the value for a machine with 12 cores. Reserved memory is left out, because it depends on
the instance type.
"""

_TALOS_MEMORY = {"worker": "384Mi", "controlplane": "512Mi", "init": "512Mi"}
_ASSUMED_CPU = "500m"
"""OpenShift's default for ``systemReserved``."""


@dataclass(frozen=True, slots=True)
class Found:
    """The kubelet's settings that were found in a file.

    ``document`` is the KubeletConfiguration, or ``None`` if there is none. ``path`` has the keys that lead to
    it in the file. ``words`` are the kubelet's command-line arguments. If ``distribution`` is set, that
    distribution adds its own defaults. ``role`` is the type of a Talos machine, such as ``worker``.
    """

    document: dict[str, Any] | None
    path: tuple[str | int, ...] = ()
    words: tuple[str, ...] = ()
    distribution: str = ""
    role: str = ""

    @property
    def flags(self) -> Mapping[str, str]:
        return parse_flags(self.words)

    @property
    def partial(self) -> bool:
        """Whether the kubelet may have settings that this file does not show."""
        return self.document is None or bool(self.distribution)

    @property
    def stated(self) -> dict[str, Any]:
        """The settings without the distribution's defaults."""
        return with_flags(self.document or {}, self.flags)

    @property
    def completed(self) -> dict[str, Any]:
        """The settings in effect: the distribution's defaults, then the document, then the flags."""
        document = self.document or {}
        if self.distribution == EKS:
            document = merge_patch(_NODEADM, document)
        elif self.distribution == RANCHER:
            # Its own thresholds are only for disks, and replace the kubelet's 100Mi of memory.
            document = {"evictionHard": {}, **document}
        elif self.distribution == TALOS and not document.get("systemReserved"):
            memory = {"memory": _TALOS_MEMORY[self.role]} if self.role in _TALOS_MEMORY else {}
            document = {**document, "systemReserved": {"cpu": "50m", **memory}}
        document = with_flags(document, self.flags)
        system, kube = (mapping(document, key) for key in ("systemReserved", "kubeReserved"))
        if self.distribution != OTHER or "cpu" in {**system, **kube} or document.get("reservedSystemCPUs"):
            return document
        return {**document, "systemReserved": {**system, "cpu": _ASSUMED_CPU}}

    @property
    def memory_known(self) -> bool:
        """Whether the settings in ``completed`` show how much memory the kubelet reserves in total."""
        if not self.distribution or (self.distribution == TALOS and self.stated.get("systemReserved")):
            return True
        keys = {EKS: ["kubeReserved"], RANCHER: ["systemReserved", "kubeReserved"]}
        stating = keys.get(self.distribution, ["systemReserved"])
        return any("memory" in mapping(self.completed, key) for key in stating)


def combined(parts: Sequence[Found]) -> Found:
    """Merge a configuration with the flags that were found elsewhere in the same file.

    Raises ``ValueError`` if there are several configurations or several sets of flags.
    """
    documents = [part for part in parts if part.document is not None]
    flagged = [part for part in parts if part.words]
    if (count := max(len(documents), len(flagged))) > 1:
        raise ValueError(f"has {count} configurations: keep the one of this node")
    whole = replace(
        (documents or flagged or parts)[0],
        words=flagged[0].words if flagged else (),
        distribution=next((part.distribution for part in parts if part.distribution), ""),
        role=max(part.role for part in parts),
    )
    lacks_file = not documents and not whole.distribution and "config" in whole.flags
    return replace(whole, distribution=OTHER) if lacks_file else whole


def configurations_within(documents: Iterable[Any], *, in_text: bool = False) -> Iterator[Found]:
    """Yield the configurations and flags in each YAML document.

    ``in_text`` means that the documents come from a ConfigMap's data, so further ConfigMaps in them are not
    searched.
    """
    for document in documents:
        match document:
            case {"items": list(items)}:
                for number, item in enumerate(items):
                    for found in configurations_within([item], in_text=in_text):
                        yield replace(found, path=("items", number, *found.path))
            case {"kind": "ConfigMap", "data": dict(data)} if not in_text:
                for key, text in data.items():
                    for found in _of_text(text):
                        yield replace(found, path=("data", key))
            case _:
                yield from filter(None, [_of_document(document) or _of_flags(document)])


def _of_document(document: Any) -> Found | None:
    match document:
        case {"kind": "KubeletConfiguration"}:
            return Found(document)
        case {"kubeletconfig": dict(configz)}:
            return Found(configz, ("kubeletconfig",))
        case {"spec": {"kubeletConfig": dict(part)}}:
            return Found(part, ("spec", "kubeletConfig"), distribution=OTHER)
        case {"kind": "NodeConfig", "spec": dict(spec)} if "eks" in str(document.get("apiVersion", "eks")):
            return _part(mapping(spec, "kubelet"), ("spec", "kubelet", "config"), "flags", distribution=EKS)
        case {"machine": dict(machine)}:
            path = ("machine", "kubelet", "extraConfig")
            found = _part(mapping(machine, "kubelet"), path, "extraArgs", distribution=TALOS)
            return replace(found, role=str(machine.get("type", "")))
        case {"kind": "KubeletConfig"} if not document.keys().isdisjoint(("config", "extraArgs", "image")):
            return _part(document, ("config",), "extraArgs", distribution=TALOS)
    return None


def _of_flags(document: Any) -> Found | None:
    match document:
        case {"nodeRegistration": {"kubeletExtraArgs": arguments}} if arguments:
            # kubeadm always starts the kubelet with a configuration file.
            return Found(None, words=("--config=", *_words(arguments)))
        case {"kubelet-arg": arguments} | {"kubelet-arg+": arguments}:
            listed = arguments if isinstance(arguments, list) else [arguments]
            return Found(
                None, words=_words([f"--{str(one).lstrip('-')}" for one in listed]), distribution=RANCHER
            )
        case str() | [str(), *_] if any(re.match(r"--[a-z]", word) for word in _words(document)):
            return Found(None, words=_words(document))
    return None


def _part(section: Mapping[str, Any], path: tuple[str, ...], flags: str, *, distribution: str) -> Found:
    """Return the configuration and the flags in ``section``.

    The configuration is under the last key of ``path``, and the flags are under the key ``flags``.
    """
    document = section.get(path[-1])
    if not isinstance(document, dict | None):
        raise ValueError(f"{'.'.join(path)}: expected a mapping")  # noqa: TRY004 - it is invalid input
    return Found(document, path, _words(section.get(flags)), distribution)


def _words(arguments: Any) -> tuple[str, ...]:
    """Return the arguments as the words of a command line.

    The arguments may be given as a string, a list of flags, a list of ``{name, value}``, or a mapping from
    names to values.
    """
    match arguments:
        case {"name": str(name), "value": value}:
            return (f"--{name}={value}",)
        case dict():
            listed = (
                (name, value if isinstance(value, list) else [value]) for name, value in arguments.items()
            )
            return tuple(
                f"--{name}={'' if one is None else one}" for name, values in listed for one in values
            )
        case list():
            return tuple(word for item in arguments for word in _words(item))
    return () if arguments is None else tuple(words_of(str(arguments)))


def _of_text(text: object) -> list[Found]:
    if not isinstance(text, str) or KIND not in text:
        return []
    try:
        return [
            found for found in configurations_within(plain_documents(text), in_text=True) if found.document
        ]
    except ValueError:
        return []
