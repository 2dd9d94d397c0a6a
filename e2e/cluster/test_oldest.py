"""The chart at the oldest API servers, whose CEL has the fewest functions, and at an emulated version."""

import subprocess
from contextlib import contextmanager

import yaml
from affinity_cases import generated, of_stateful_set
from cluster.builds import built
from cluster.controlplane import control_plane
from cluster.fit_chart import printed_affinity
from cluster.helm import CHART, Helm
from harness.pods import Container, Pod
from harness.waiters import until
from numaplace.core.model.names import MARKER
from numaplace.core.scheduling import siblings
from numaplace.core.scheduling.affinity import PREFERRED
from opt_out_values import OPT_OUT_VALUES

GROUP = "/apis/admissionregistration.k8s.io"
BETA = {
    "feature_gates": "MutatingAdmissionPolicy=true",
    "runtime_config": "admissionregistration.k8s.io/v1beta1=true",
}
VALUES = {
    "image": {"repository": "example.com/numaplace"},
    "nodeLabel": "",
    "relay": {"vendors": ["nvidia", "amd", "intel", "sriov"]},
    "gate": {"nomination": True},
}
GOALS = ("spread", "pack")
GPU = {"nvidia.com/gpu": 1}


@contextmanager
def installed(servers, **flags):
    """An API server compiles an expression when its object is written."""
    scratch = built("scratch") / servers
    with control_plane(
        built(servers), built("etcd"), scratch / "plane", nodes=(), server_flags=flags
    ) as plane:
        helm = Helm(built("helm"), plane.kubeconfig("admin"), scratch / "helm", release="np", namespace="np")
        helm.install({**VALUES, "goal": GOALS[0]})
        helm.upgrade({**VALUES, "goal": GOALS[1]})
        yield plane.api


def newest(kind):
    """Return the names of the policies that the newest cluster gets."""
    command = [built("helm"), "template", "np", CHART, "-n", "np", "--set=goal=pack", "--values=-"]
    text = subprocess.run(
        command, input=yaml.safe_dump(VALUES), capture_output=True, text=True, check=True
    ).stdout
    return {one["metadata"]["name"] for one in yaml.safe_load_all(text) if one and one["kind"] == kind}


def names(api, path):
    return {one["metadata"]["name"] for one in api.items(f"{GROUP}/{path}")}


def test_kubernetes_1_30_compiles_every_validating_policy():
    with installed("servers_30") as api:
        assert names(api, "v1/validatingadmissionpolicies") == newest("ValidatingAdmissionPolicy")


def test_kubernetes_1_34_compiles_and_applies_every_mutating_policy():
    with installed("servers_34", **BETA) as api:
        assert names(api, "v1beta1/mutatingadmissionpolicies") == newest("MutatingAdmissionPolicy")
        api.patch(
            "/api/v1/namespaces/default", {"metadata": {"labels": {"numaplace.io/inject-marker": "true"}}}
        )

        def stored(pod, labels=None, **spec):
            manifest = pod.manifest()
            manifest["metadata"]["labels"] = labels or {}
            manifest["spec"] |= spec
            return api.create("/api/v1/namespaces/default/pods?dryRun=All", manifest)["spec"]

        def marked(pod, **more):
            spec = stored(pod, **more)
            containers = (*spec.get("initContainers", ()), *spec["containers"])
            return {one["name"] for one in containers if MARKER in one["resources"].get("limits", {})}

        apps = (Container("gpu", GPU), Container("none"), Container("vm", {"devices.kubevirt.io/kvm": 1}))
        pod = Pod("p", apps, (Container("init", GPU), Container("sidecar", GPU, sidecar=True)))
        assert until(lambda: marked(pod), "the policy to be in force") == {"gpu", "sidecar"}
        assert marked(pod, nodeSelector={"kubernetes.io/os": "windows"}) == set()
        for value, declines in OPT_OUT_VALUES.items():
            assert bool(marked(pod, labels={"numaplace.io/inject-marker": value})) is not declines, value

        def affinity(manifest):
            return api.create("/api/v1/namespaces/np/pods?dryRun=All", manifest)["spec"].get("affinity")

        until(lambda: "leftover.pack" in str(stored(pod)), "the upgraded policy")
        for manifest in map(generated, range(50)):
            assert affinity(manifest) == printed_affinity(manifest, "pack"), manifest
        first = of_stateful_set()
        first["metadata"]["namespace"] = "np"
        assert affinity(first)["podAntiAffinity"] == {PREFERRED: siblings.anti_affinity_terms("chat-5d8f")}

        paths = ("/var/lib/kubelet/device-plugins", "/sys")
        volumes = [
            {"name": f"v{n}", "hostPath": {"path": one, "type": "Directory"}} for n, one in enumerate(paths)
        ]
        spec = stored(Pod.of("plugin", {}), {"app": "sriovdp"}, volumes=volumes)
        assert [one["hostPath"] for one in spec["volumes"][:2]] == [
            {"path": "/var/lib/numaplace/device-plugins", "type": "DirectoryOrCreate"},
            {"path": "/sys", "type": "Directory"},
        ]


def test_a_goal_is_installed_during_an_emulation_and_gets_its_policies_afterwards():
    scratch, emulation = built("scratch") / "emulation", {"emulated_version": "1.35"}
    with control_plane(
        built("controlplane"),
        built("etcd"),
        scratch / "plane",
        nodes=(),
        server_flags=emulation,
        controller_flags=emulation,
    ) as plane:
        helm = Helm(built("helm"), plane.kubeconfig("admin"), scratch / "helm", release="np", namespace="np")
        assert "redirects no plugin" in helm.install({**VALUES, "goal": GOALS[0]})
        helm.upgrade({**VALUES, "goal": GOALS[1]})
        assert len(names(plane.api, "v1/mutatingwebhookconfigurations")) == 1

        plane.restart_api_server_without("--emulated-version")
        helm.upgrade({**VALUES, "goal": GOALS[1]})
        assert names(plane.api, "v1/mutatingadmissionpolicies") == newest("MutatingAdmissionPolicy")
        assert names(plane.api, "v1/mutatingwebhookconfigurations") == set()
