"""The chart's pod of the daemon, as a static pod of a guest."""

import contextlib
import os
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import yaml
from guest.daemon import BASE
from guest.site import SOURCES, Site
from harness.waiters import until

CHART = Path(__file__).resolve().parents[2] / "charts/numaplace"
REPOSITORY, TAG = "localhost/numaplace", "e2e"
CONFIGURATION = "/run/chart/config.yaml"
NAME = "daemon"
# Starting Python from an image that was just unpacked, emulated.
START_SECONDS = 180.0


@contextlib.contextmanager
def chart_pod(site: Site, helm: Path, folder: Path, *flags: str) -> Iterator[None]:
    """Run the pod instead of the daemon's process. ``flags`` go to ``helm template``."""
    site.daemon.kill()
    site.runtime.ctr("images", "import", site.guest.image_device, seconds=900)
    resources = [{"name": name, **source} for name, source in SOURCES.items()]
    values = {
        "image": {"repository": REPOSITORY, "tag": TAG},
        "config": {**BASE, "strategy": "least-allocated", "resources": resources},
    }
    objects = _rendered(helm, folder, values, *flags)
    (configuration,) = (one["data"]["config.yaml"] for one in objects if one["kind"] == "ConfigMap")
    (pod,) = (one["spec"]["template"] for one in objects if one["kind"] == "DaemonSet")
    site.guest.agent.write(CONFIGURATION, configuration)
    site.node.create_manifest(NAME, _static(pod))
    try:
        until(
            lambda: all(site.daemon.metric("numaplace_registered", resource=name) == 1 for name in SOURCES),
            "the daemon's container to be registered",
            limit_seconds=START_SECONDS,
            every_seconds=1,
            detail=lambda: container_log(site)[-2000:],
        )
        yield
    finally:
        # The kubelet forgets a pod before its containers have ended.
        site.node.clear()
        site.daemon.wait_gone()


def container_log(site: Site) -> str:
    return site.guest.agent.read(f"/var/log/pods/default_{NAME}-*/*/*.log")


def daemon_process(site: Site) -> str:
    """Return the daemon's directory in the guest's /proc."""
    return site.guest.agent.shell(
        "for process in /proc/[0-9]*; do"
        ' if [ "$(cat $process/comm)" = numaplace ]; then echo $process; break; fi; done'
    ).strip()


def _rendered(helm: Path, folder: Path, values: Mapping[str, object], *flags: str) -> list[dict[str, Any]]:
    """Return the chart's objects."""
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "values.yaml").write_text(yaml.safe_dump(values))
    homes = {f"HELM_{kind}_HOME": str(folder / kind.lower()) for kind in ("CACHE", "CONFIG", "DATA")}
    command = [str(helm), "template", "numaplace", str(CHART), f"--values={folder}/values.yaml", *flags]
    done = subprocess.run(command, env=os.environ | homes, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return [one for one in yaml.safe_load_all(done.stdout) if one]


def _static(template: Mapping[str, Any]) -> dict[str, object]:
    """Return the pod as a node without an API server and without a pod network can run it."""
    spec = {**template["spec"], "hostNetwork": True}
    # Its node has no labels.
    for key in ("serviceAccountName", "nodeSelector", "affinity"):
        spec.pop(key, None)
    for volume in spec["volumes"]:
        if volume.pop("configMap", None):
            volume["hostPath"] = {"path": str(Path(CONFIGURATION).parent), "type": "Directory"}
    for container in spec["containers"]:
        for probe in ("livenessProbe", "readinessProbe"):
            # An emulated processor takes its time.
            container[probe] |= {"timeoutSeconds": 30, "failureThreshold": 20}
        container["startupProbe"]["timeoutSeconds"] = 30
    metadata = {"name": NAME, "namespace": "default", "labels": template["metadata"]["labels"]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
