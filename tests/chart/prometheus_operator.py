"""The labels that the Prometheus operator 0.93 gives the targets of the chart's monitors.

This follows ``generatePodMonitorConfig`` and ``generateServiceMonitorConfig``. For example, the PodMonitor
``monitoring/numaplace`` gives ``job="monitoring/numaplace"``, also to pods of another namespace. A field that
is not modelled fails the test, because it could change the labels.
"""

from collections.abc import Iterator

from chart_tools import Manifest, Rendered

Labels = dict[str, str]


def targets(chart: Rendered, workload: Manifest, *, node: str) -> list[Labels]:
    """Return the targets for the pod of a DaemonSet or Deployment on this node."""
    namespace, pod = workload["metadata"]["namespace"], workload["spec"]["template"]
    found = []
    for endpoint, port, labels in (*_by_pod(chart, namespace, pod), *_by_service(chart, namespace, pod)):
        assert endpoint.keys() <= {"port", "path", "interval", "relabelings"}
        for container in pod["spec"]["containers"]:
            if port in (one["name"] for one in container.get("ports", ())):
                standard = {
                    "instance": f"{node}:{port}",
                    "namespace": namespace,
                    "pod": f"{workload['metadata']['name']}-{node}",
                    "container": container["name"],
                    "endpoint": endpoint["port"],
                }
                found.append(standard | labels | _relabelled(endpoint, node))
    return found


def _by_pod(chart: Rendered, namespace: str, pod: Manifest) -> Iterator[tuple[Manifest, str, Labels]]:
    """Yield each monitor's endpoint, the name of the container's port, and the labels of this kind."""
    for name, monitor in chart.of("PodMonitor").items():
        if _selects(monitor, namespace, pod["metadata"]["labels"]):
            for endpoint in monitor["spec"]["podMetricsEndpoints"]:
                yield endpoint, endpoint["port"], {"job": f"{monitor['metadata']['namespace']}/{name}"}


def _by_service(chart: Rendered, namespace: str, pod: Manifest) -> Iterator[tuple[Manifest, str, Labels]]:
    for name, service in chart.of("Service").items():
        if not service["spec"]["selector"].items() <= pod["metadata"]["labels"].items():
            continue
        ports = {one["name"]: one["targetPort"] for one in service["spec"]["ports"]}
        for monitor in chart.of("ServiceMonitor").values():
            if _selects(monitor, namespace, service["metadata"]["labels"]):
                for endpoint in monitor["spec"]["endpoints"]:
                    if endpoint["port"] in ports:
                        yield endpoint, ports[endpoint["port"]], {"job": name, "service": name}


def _selects(monitor: Manifest, namespace: str, labels: Labels) -> bool:
    spec = monitor["spec"]
    assert spec.keys() <= {"namespaceSelector", "selector", "endpoints", "podMetricsEndpoints"}
    assert spec["selector"].keys() == {"matchLabels"}
    own = {"matchNames": [monitor["metadata"]["namespace"]]}
    is_watched = namespace in spec.get("namespaceSelector", own)["matchNames"]
    return is_watched and spec["selector"]["matchLabels"].items() <= labels.items()


def _relabelled(endpoint: Manifest, node: str) -> Labels:
    discovered, labels = {"__meta_kubernetes_pod_node_name": node}, {}
    for rule in endpoint.get("relabelings", ()):
        assert rule.keys() == {"sourceLabels", "targetLabel"}
        labels[rule["targetLabel"]] = ";".join(discovered[name] for name in rule["sourceLabels"])
    return labels
