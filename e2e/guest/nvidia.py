"""Mock NVIDIA GPUs in the guest, which reach containers as through NVIDIA's legacy hook.

The kernel checks a cgroup's device filter before it looks for a driver. So the error of an ``open`` shows
whether a container may use a GPU, although the guest has no driver.
"""

import io
import tarfile
from pathlib import Path

from doubles.host import FakeHost
from guest.node import probe_manifest
from guest.site import POD_SECONDS, Site
from harness.flows import wait_for
from harness.pods import Pod, unique

GPU = "nvidia.com/gpu"
_TREE = "/run/nvidia"
_UVM_MAJOR = 400
_HOOK = (Path(__file__).parent / "legacy_hook.py").read_text()
_INSTALL = f"""
rm -rf {_TREE} && mkdir -p {_TREE} /dev/char && cd {_TREE} && tar -xf /run/nvidia.tar
# Without device nodes in host.devfs, the source ``gpu`` gives containers only NVIDIA_VISIBLE_DEVICES.
rm -rf dev/* sys/devices/system
ln -s /sys/devices/system sys/devices/ && ln -s /sys/fs sys/
echo '{_UVM_MAJOR} nvidia-uvm' >proc/devices
# Debian's runc 1.1.5 passes systemd only the devices that are in /dev/char.
for numbers in '195 0' '195 1' '195 255' '{_UVM_MAJOR} 0'; do
    node=/dev/char/$(echo $numbers | tr ' ' :)
    [ -e $node ] || mknod $node c $numbers
done
"""


class MockGpus:
    """One GPU on each NUMA node."""

    def __init__(self, site: Site, scratch: Path) -> None:
        self._site, self._agent = site, site.guest.agent
        host, archive = FakeHost(scratch), io.BytesIO()
        self._minors = {host.gpu("nvidia", f"0000:0{numa + 1}:00.0", numa=numa): numa for numa in (0, 1)}
        with tarfile.open(fileobj=archive, mode="w") as tar:
            tar.add(scratch, ".")
        self._agent.write("/run/nvidia.tar", archive.getvalue())
        self._agent.shell(_INSTALL)

    def serve(self, mode: str) -> None:
        host = {f"{name}fs": f"{_TREE}/{name}" for name in ("sys", "dev", "proc")}
        more = {"nri": {"mode": mode}, "rescanInterval": "60s", "host": host}
        self._site.serve("least-allocated", sources={GPU: {"gpu": {"vendor": "nvidia"}}}, more=more)

    def run(self, *, exporter: bool = False, **container: object) -> str:
        """Start a pod that requests one GPU, or one that requests none and sees all."""
        pod = Pod.of(unique("gpu"), {"cpu": "500m", "memory": "64Mi"} | ({} if exporter else {GPU: 1}))
        manifest = probe_manifest(pod)
        if exporter:
            manifest["spec"]["containers"][0]["env"] = [{"name": "NVIDIA_VISIBLE_DEVICES", "value": "all"}]
        manifest["spec"]["containers"][0] |= container
        self._site.node.create_manifest(pod.name, manifest)
        wait_for(self._site.node, [pod], limit_seconds=POD_SECONDS)
        self._agent.run("python3", "-S", "-c", _HOOK, self._cgroup(pod.name))
        return pod.name

    def allocated(self, pod: str) -> set[int]:
        return {self._minors[id_] for id_ in self._site.node.held()[pod]["main"].devices[GPU]}

    def usable(self, pod: str) -> set[int]:
        """Return the minor numbers of the GPUs that a new process of the container could use."""

        def opens(numbers: str) -> bool:
            script = f"echo $$ >{self._cgroup(pod)}/cgroup.procs; exec 3<>/dev/char/{numbers}"
            errors = self._agent.attempt("sh", "-ec", script).errors
            assert "No such device" in errors or "not permitted" in errors, errors
            return "not permitted" not in errors

        has_control = opens("195:255") and opens(f"{_UVM_MAJOR}:0")
        return {minor for minor in self._minors.values() if has_control and opens(f"195:{minor}")}

    def _cgroup(self, pod: str) -> str:
        scope = f"cri-containerd-{self._site.node.container_id(pod)}.scope"
        return self._agent.shell(f"echo /sys/fs/cgroup/kubepods.slice/*/{scope}").strip()
