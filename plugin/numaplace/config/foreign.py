"""Recognises other files that users pass by mistake in place of numaplace's configuration."""

from numaplace.config.values import daemon_keys, is_chart_values
from numaplace.config.yamlfile.document import Scalar, Section

_CONVERT = "convert it with `numaplace config convert`"


def foreign_file(top: Section) -> str:
    """Return a message that says what kind of file this is, and what the user should do with it.

    Return "" if the file may be numaplace's configuration.
    """
    keys = top.entries.keys()
    kind = top.entries.get("kind")
    if any(key.casefold() == "resourcelist" for key in keys):
        return f"is a configuration of the SR-IOV network device plugin: {_CONVERT}"
    if isinstance(kind, Scalar) and "apiVersion" in keys:
        if kind.text == "KubeletConfiguration":
            return "is the kubelet's configuration: set kubelet.configFile to its path"
        if kind.text == "ConfigMap":
            return (
                "is a ConfigMap: the configuration is the text under one of its data keys. "
                f"If that is for the SR-IOV network device plugin, {_CONVERT}"
            )
        if kind.text == "SriovNetworkNodePolicy":
            return (
                "is a policy of the SR-IOV network operator, from which the operator generates the "
                f"ConfigMap device-plugin-config: {_CONVERT}"
            )
        return f"is a Kubernetes object of kind {kind.text}, not numaplace's configuration"
    if "version" in keys and keys & {"flags", "sharing", "imex"}:
        return (
            "is a configuration of the NVIDIA device plugin: it stays with that plugin, which can register "
            "with numaplace (relay)"
        )
    if "configList" in keys:
        return (
            "is a configuration of the RDMA shared device plugin: it stays with that plugin, which can "
            "register with numaplace (relay)"
        )
    if is_chart_values(top):
        return (
            "is a values file of numaplace's Helm chart: the daemon's configuration is under its key `config`"
        )
    if isinstance(top.entries.get("image"), Section):
        return (
            f"is a values file of numaplace's Helm chart: move {', '.join(daemon_keys(top))} under `config`"
        )
    if keys & {"node", "steps", "allocated"}:
        return "is a scenario: `numaplace simulate` runs it"
    if "devices" in keys:
        return "is a list of declared devices: set resources[].declared.file to its path"
    return ""
