"""The configuration of the chart's goal spread, on a node whose VFs another plugin serves."""

from dataclasses import replace

from daemon_site import PATIENT, VF, http_anywhere, pod, until
from numaplace.core.model.names import GOALS, MARKER
from numaplace.demo.emulator import ContainerSpec
from steering_site import GIB, quiet, steering, steering_site
from turn_requests import turn

TIMES = replace(PATIENT, arrival_seconds=20, admission_seconds=20, slow_poll_seconds=0.02)


async def test_pods_of_several_sizes_with_and_without_vfs_are_spread(root):
    site = steering_site(root)
    # The chart's part is tested in tests/chart/test_chart_render_gate.py.
    config = {
        "strategy": GOALS["spread"].value,
        "kubelet": steering(site)["kubelet"],
        "resources": [],
        "gate": {"serviceAccount": "numaplace/numaplace-gate", "marker": True},
    }
    homes = []
    async with (
        site.kubelet,
        site.serving(strategy="none", steering={"mode": "off"}),
        site.serving(times=TIMES, http=http_anywhere(), deadline="5s", **config) as served,
    ):
        await until(lambda: site.kubelet.published(MARKER))
        await quiet(served)
        for number, (cpus, vfs) in enumerate([(1, 1), (3, 2), (1, 0), (1, 1)]):
            devices = {MARKER: 1} | ({VF: vfs} if vfs else {})
            box = ContainerSpec("main", devices, cpus=cpus, memory_bytes=cpus * GIB)
            spec = pod(f"p{number}", containers=(box,))
            assert (await turn(served, spec))["verdict"] == "allow"
            admission = await site.kubelet.admit(spec)
            homes += {cpu // 8 for cpu in admission.cpus["main"]}
    assert homes == [0, 1, 0, 0]
