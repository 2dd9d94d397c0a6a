"""Steps that the tests of NRI share."""

from collections.abc import Mapping

from guest.site import LIMIT_SECONDS, POD_SECONDS, Site
from harness.flows import run_one_by_one
from harness.kubelet import KubeletOptions
from harness.pods import Pod, unique
from harness.waiters import until

WHOLE = {"cpu": 1, "memory": "64Mi"}
HALF = {"cpu": "500m", "memory": "64Mi"}
ALL = frozenset(range(6))


def serve(site: Site, mode: str, *, kubelet: KubeletOptions | None = None, **nri: object) -> None:
    """Run the daemon in this NRI mode, and wait until it is connected to containerd."""
    site.under(kubelet or KubeletOptions())
    site.serve("least-allocated", more={"nri": {"mode": mode, **nri}, "rescanInterval": "60s"})
    if mode != "off":
        wait_connected(site)


def wait_connected(site: Site) -> None:
    until(
        lambda: site.daemon.metric("numaplace_nri_connected") == 1,
        "containerd to be connected",
        limit_seconds=LIMIT_SECONDS,
        detail=site.daemon.tail,
    )


def run(site: Site, limits: Mapping[str, str | int]) -> str:
    pod = Pod.of(unique("p"), limits)
    run_one_by_one(site.node, [pod], limit_seconds=POD_SECONDS)
    return pod.name


def wait_for_cpus(site: Site, pod: str, cpus: frozenset[int]) -> None:
    until(
        lambda: site.node.bound(pod).cpus == cpus,
        f"{pod} to run on CPUs {sorted(cpus)}",
        limit_seconds=LIMIT_SECONDS,
        every_seconds=1,
        detail=lambda: (site.node.bound(pod).cpus, site.daemon.tail()),
    )
