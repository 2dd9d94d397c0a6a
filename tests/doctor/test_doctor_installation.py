"""``doctor`` judges the objects that the kubectl plugin has collected."""

import asyncio
import io
import json
from dataclasses import replace

import pytest
from doctor_site import Report
from numaplace.api.relay import RelayStatus, UnattachedResource, VendorPlugin
from numaplace.cli.console import Console
from numaplace.cli.health.doctor import MAX_OBJECTS_BYTES
from numaplace.cli.main import main
from numaplace.core.model.vendors import KNOWN_PLUGINS
from numaplace.doctor.checks.table import examine
from numaplace.doctor.cluster_objects import parse_cluster_objects
from numaplace.doctor.facts import DaemonFact
from numaplace.doctor.vendors import EXAMPLE_POLICY, change_for

GATE = {"gate": {"serviceAccount": "numaplace/gate"}}
LABELS = {"cluster": {"fitLabels": True}}
PLUGINS = {one.vendor: one for one in KNOWN_PLUGINS}


def policy(kind, name, *, binding_suffix=""):
    return [
        f"policy {kind}admissionpolicy.admissionregistration.k8s.io/{name}",
        f"policy {kind}admissionpolicybinding.admissionregistration.k8s.io/{name}{binding_suffix}",
    ]


REDIRECT = policy("mutating", "np-redirect", binding_suffix="-nvidia-app")
CONFINED, AFFINITY = policy("validating", "np-fit-labels"), policy("mutating", "np-affinity")
WITH_GATE = [*CONFINED, "webhook np", "probe numaplace gate: ok"]
OLD_WITH_GATE = [*WITH_GATE, "unserved mutating"]


async def facts_with(patient, lines, **config):
    objects = parse_cluster_objects("\n".join(("node n1", "daemon n1", *lines)), source="test")
    return replace(await patient.facts(**config), cluster_objects=objects, node_name="n1")


@pytest.mark.parametrize(
    ("config", "lines", "expected", "text"),
    [
        ({}, [], "", ""),
        ({}, ["stranded n2: gpu/p"], "problem plugins-stranded", "n2: gpu/p"),
        (
            {},
            ["stranded n2: a/p", *policy("mutating", EXAMPLE_POLICY)],
            "problem plugins-stranded",
            "relay-*",
        ),
        ({}, ["lost n2: gpu/p"], "problem not-handed-back", "n2: gpu/p"),
        ({}, ["unused np-redirect"], "problem redirection-unused", "np-redirect"),
        (GATE, ["webhook np", "probe denied: numaplace gate: ok"], "", ""),
        (GATE, ["webhook np", "probe numaplace gate: problem: no Secret"], "problem gate-failing", "Secret"),
        (GATE, ["webhook np", "probe Error from server (NotFound)"], "problem gate-unreachable", "node n1"),
        (GATE, ["webhook np", "probe timed out: Error (NotFound)"], "problem gate-timeout", "load"),
        (GATE, ["webhook np", "probe Error from server (Timeout)"], "unknown gate-not-probed", "again"),
        (GATE, ["webhook np", "probe Error from server (Forbidden)"], "unknown gate-not-probed", "Forbidden"),
        (
            GATE,
            ["webhook np", "probe numaplace gate: limited: 403"],
            "warning gate-without-namespaces",
            "403",
        ),
        ({}, ["waits namespace/team"], "warning wait-without-gate", "namespace/team"),
        (GATE, [], "warning gate-missing", "helm upgrade"),
        (GATE, ["unread webhooks"], "unknown objects-unreadable", "the binding gate"),
        ({}, ["webhook np", "probe numaplace gate: problem: 404"], "warning gate-unused", "GitOps"),
        (LABELS, ["labelled n1", "labelled n2", "daemon n2", *CONFINED, *AFFINITY], "", ""),
        (LABELS, ["labelled n2", *CONFINED, *AFFINITY], "warning fit-labels-abandoned", "n2"),
        ({}, ["labelled n1", *CONFINED, *AFFINITY], "warning fit-labels-abandoned", "n1"),
        ({}, ["labelled n2", "unread pods"], "unknown objects-unreadable", "pods of all namespaces"),
        (LABELS, [CONFINED[0], *AFFINITY], "warning label-policy-missing", "helm upgrade"),
        (LABELS, CONFINED, "warning affinity-policy-missing", "helm upgrade"),
        (LABELS, [*CONFINED, "unserved mutating"], "warning affinity-policy-missing", "affinity -f FILE"),
        (LABELS, ["unread mutating", "unread validating"], "unknown objects-unreadable", "affinity"),
        (LABELS | GATE, [*OLD_WITH_GATE, "affinity-webhook np"], "", ""),
        (LABELS | GATE, OLD_WITH_GATE, "warning affinity-policy-missing", "caBundle"),
        (
            LABELS | GATE,
            [*OLD_WITH_GATE, "unread mutating-webhooks"],
            "unknown objects-unreadable",
            "affinity",
        ),
        (LABELS | GATE, [*WITH_GATE, "affinity-webhook np"], "", ""),
        (LABELS | GATE, [*WITH_GATE, *AFFINITY, "unread mutating-webhooks"], "", ""),
        ({}, ["unread nodes"], "unknown objects-unreadable", "the limits of pods"),
        ({}, ["lease x"], "unknown kubectl-plugin-newer", "lease"),
    ],
)
async def test_the_findings(patient, config, lines, expected, text):
    report = Report(examine(await facts_with(patient, lines, **config)))
    found = [one for one in report.worse_than_ok() if one.check == "installation"]
    assert ", ".join(f"{one.level} {one.code}" for one in found) == expected
    assert text in str(found)


@pytest.mark.parametrize(
    ("lines", "start"),
    [
        (
            REDIRECT,
            "kubectl numaplace restart-plugins n1 --vendor nvidia",
        ),
        (REDIRECT[1:], "to redirect only this node"),
        (policy("mutating", "np-redirect", binding_suffix="-sriov-app"), "to redirect only this node"),
        (policy("mutating", EXAMPLE_POLICY), "kubectl label node n1 numaplace.io/relay-nvidia=true"),
    ],
)
async def test_an_old_kubelet_needs_no_change_on_all_nodes(patient, lines, start):
    facts = replace(await facts_with(patient, lines), kubelet_program="v1.35.4")
    advice = change_for(PLUGINS["nvidia"], facts)
    assert advice.startswith(start)
    assert "all its nodes" not in advice


@pytest.mark.parametrize(
    ("vendor", "change"),
    [
        ("nvidia", "KUBELET_SOCKET to /var/lib/kubelet/device-plugins/numaplace/kubelet.sock"),
        ("sriov", "hostPath /data/plugins_registry"),
        ("amd", "kubeletSocketPath in the DeviceConfig to /data/plugins"),
        ("intel", "hostPath /data/plugins. That volume is called kubeletsockets"),
    ],
)
async def test_each_vendor_has_a_recipe_for_an_api_server_without_policies(patient, vendor, change):
    facts = await facts_with(patient, ["unserved mutating"], relay={"directory": "/data/plugins"})
    advice = change_for(PLUGINS[vendor], facts)
    assert change in advice
    assert "restart-plugins" not in advice


@pytest.mark.parametrize(
    ("config", "relayed", "idle"),
    [
        ({}, (), True),
        ({"strategy": "none"}, (), False),
        ({}, (VendorPlugin("intel.com/vf", "intel.com_vf.sock", "serving"),), False),
    ],
)
async def test_a_goal_that_places_nothing_is_a_problem(running, config, relayed, idle):
    unattached = UnattachedResource("nvidia.com/gpu", "kubelet-too-old", "", "nvidia-gpu.sock")
    page = RelayStatus(resources=relayed, unattached=(unattached,))
    facts = await running.facts(resources=[], relay={"attach": True}, **config)
    report = Report(examine(replace(facts, daemon=DaemonFact("http://127.0.0.1:1", 200, relay=page))))
    assert [one.level for one in report.with_code("configuration", "strategy-idle")] == ["problem"] * idle


@pytest.fixture
def doctor(running, monkeypatch):
    async def run(stdin, *options):
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(stdin)))
        config = running.site.write(running.site.document())
        arguments = ["doctor", f"--config={config}", f"--kubelet-config={running.kubelet_file()}", *options]
        console = Console(out=io.StringIO(), err=io.StringIO(), env={})
        code = await asyncio.to_thread(main, [*arguments, "--cluster-objects"], console)
        return code, console.out.getvalue() or console.err.getvalue()

    return run


async def test_a_fault_of_the_cluster_is_in_the_summary_and_in_json(doctor):
    assert (await doctor(b"node n1\n"))[0] == 0
    stranded = b"node n1\nstranded n2: gpu/p\xff\n"
    code, text = await doctor(stranded)
    assert (code, "n2: gpu/p" in text, text.endswith("action needed\n")) == (1, True, True)
    document = json.loads((await doctor(stranded, "-o", "json"))[1])
    assert (document["ok"], document["findings"][-1]["code"]) == (False, "plugins-stranded")


@pytest.mark.parametrize(
    ("count", "message"), [(0, "has 0 lines"), (2, "has 2 lines"), (MAX_OBJECTS_BYTES // 4, "at most 8 MiB")]
)
async def test_invalid_objects(doctor, count, message):
    code, text = await doctor(b"node n1\n" * count)
    assert (code, message in text) == (2, True)
