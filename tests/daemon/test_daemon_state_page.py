"""The page ``/state``, and what ``nodes``, ``fit`` and ``report`` make of it."""

import asyncio
import io
import json
import re
import socket
from contextlib import AbstractAsyncContextManager
from dataclasses import replace
from pathlib import Path

import pytest
from daemon_site import GPU, MACHINE, VF, Served, Site, build_site, http_anywhere
from numaplace.api.codec import decode
from numaplace.api.state import State
from numaplace.cli.console import Console
from numaplace.cli.fleet.fit.command import parse_request
from numaplace.cli.main import main
from numaplace.daemon.server.http import Pages, may_read


def serving(site: Site, http: dict[str, str]) -> AbstractAsyncContextManager[Served]:
    site.poll_seconds = 0.05
    return site.serving(http=http)


async def command(*argv: str) -> tuple[int, str, str]:
    out, err = io.StringIO(), io.StringIO()
    code = await asyncio.to_thread(main, argv, Console(out=out, err=err, env={"NODE_NAME": "worker-1"}))
    return code, out.getvalue(), err.getvalue()


async def test_the_page_tells_the_nodes_whole_state(site: Site) -> None:
    async with serving(site, http_anywhere()) as served:
        await site.admit("both", {GPU: 2, VF: 1})
        await site.admit("split", {GPU: 2}, affinity=0b11)
        await served.listed(2)
        found = decode((await served.page("/state"))[1], State)
        own = served.node.services.state.now.snapshot()
    assert own is not None
    read = found.view().snapshot
    assert read.resources == own.resources
    for resource in own.resources:
        assert read.per_node(resource) == own.per_node(resource), resource
    masks = [
        {one.name: one_state.container_mask(one.containers[0]) for one in one_state.pods}
        for one_state in (own, read)
    ]
    assert masks[0] == masks[1]
    assert masks[0].keys() == {"both", "split"}
    assert found.strategies == {GPU: "least-allocated", VF: "least-allocated"}


async def test_the_page_has_no_device_ids(site: Site) -> None:
    async with serving(site, http_anywhere()) as served:
        await site.admit("one", {GPU: 1, VF: 1})
        await served.listed(2)
        _, text = await served.page("/state")
    assert "default" in text
    assert [id_ for id_ in site.truth if id_ in text] == []


async def test_the_commands_on_the_node(site: Site) -> None:
    http = http_anywhere()
    async with serving(site, http) as served:
        await site.admit("left", {GPU: 3}, affinity=0b01)
        await site.admit("right", {GPU: 3, VF: 1}, affinity=0b10)
        await site.admit("wide", {GPU: 2})
        await served.listed(2)
        config = str(site.write(site.document(http=http)))
        nodes = await command("nodes", "--config", config)
        fit = await command("fit", f"{GPU}=3", "--config", config)
        easy = await command("fit", f"{VF}=8", "--config", config, "-o", "json")
        report = await command("report", "--config", config, "-o", "json")
        state = await command("state", "--config", config)
        listed = site.root / "daemons"
        port = served.node.port
        listed.write_text(
            f"b http://127.0.0.1:{port}\nd http://127.0.0.1:1\ne http://127.0.0.1:{port}\n"
            f"a {state[1]}\nc ! its pod is Pending\n"
        )
        several = await command("fit", f"{GPU}=3", "--daemons", str(listed), "-o", "json")
    assert nodes[0] == 0
    assert re.search(r"^worker-1 +cpu ", nodes[1], re.MULTILINE)
    assert re.search(r" nvidia.com/gpu +0 +8 +0 +least-allocated$", nodes[1], re.MULTILINE)
    assert fit[0] == 1, "all GPUs are taken"
    assert re.search(r"^worker-1 +after +0 +default/left \(3 nvidia.com/gpu\) \*$", fit[1], re.MULTILINE)
    assert "0 of 1 nodes could align {nvidia.com/gpu: 3} now." in fit[1]
    assert easy[0] == 0
    assert json.loads(easy[1])["nodes"][0]["aligns"] == "now"
    assert 0 <= json.loads(report[1])["ageSeconds"] < 60
    assert json.loads(state[1])["strict"] is False
    (case,) = json.loads(report[1])["containers"]
    assert (case["pod"], case["numaNodes"], case["neededNumaNodes"]) == ("wide", [0, 1], 1)
    assert [one["name"] for one in case["leaving"]] == ["left"]
    by_name = {one["name"]: one for one in json.loads(several[1])["nodes"]}
    assert sorted(by_name) == ["a", "b", "c", "d", "e"]
    assert {**by_name["a"], "name": "b"} == by_name["b"]
    assert by_name["c"]["problem"] == "its pod is Pending"
    assert "its daemon does not respond" in by_name["d"]["problem"]


@pytest.mark.parametrize(
    ("path", "client", "allowed"),
    [
        ("/state", "10.0.0.6", True),
        ("/state", "::ffff:10.0.0.6", True),
        ("/state", "10.0.0.7", False),
        ("/steering", "10.0.0.6", False),
        ("/steering", "10.0.0.5", True),
    ],
)
async def test_other_daemons_may_read_the_state_and_nothing_else(
    path: str, client: str, allowed: bool
) -> None:
    async def is_peer(address: str) -> bool:
        return address == "10.0.0.6"

    pages = Pages(lambda: None, lambda: (b"", ""), lambda: (True, ""), lambda _: None)
    assert not await may_read(pages, "/state", client="10.0.0.6", own="10.0.0.5")
    pages = replace(pages, for_peers=("/state",), is_peer=is_peer)
    assert await may_read(pages, path, client=client, own="10.0.0.5") is allowed


NODE = {"version": "1", "numaNodes": [{"id": 0, "cpus": "0-3"}], "cpus": {"allocatable": "1-3"}}
POD = {"namespace": "default", "name": "p"}
MANY = {"resource": "a/b", "count": 60000}


async def test_nodes_counts_devices_without_a_numa_node_where_numaplace_serves_them(tmp_path: Path) -> None:
    """In many virtual machines no device has one; KubeVirt's own devices are of no interest here."""
    devices = [
        {"resource": "nvidia.com/gpu", "healthy": 8},
        {"resource": "devices.kubevirt.io/kvm", "healthy": 1000},
        {"resource": "intel.com/vf", "healthy": 0},
    ]
    strategies = {"nvidia.com/gpu": "most-allocated", "intel.com/vf": "most-allocated"}
    listed = tmp_path / "daemons"
    listed.write_text(f"vm {json.dumps({**NODE, 'devices': devices, 'strategies': strategies})}\n")
    _, table, _ = await command("nodes", "--daemons", str(listed))
    assert [line.split() for line in table.splitlines()[1:]] == [
        ["vm", "cpu", "3", "3", "3", "-", "-"],
        ["nvidia.com/gpu", "8", "8", "-", "most-allocated"],
    ]


@pytest.mark.parametrize(
    "page",
    [
        {**NODE, "machineMemory": [{"type": "memory", "sizeBytes": 1}]},
        {**NODE, "pods": [{**POD, "containers": [{"name": "c", "devices": [MANY, MANY]}]}]},
        {},
        {**NODE, "version": 1},
        {**NODE, "numaNodes": [{"id": 64}]},
        {**NODE, "policy": "another"},
        {**NODE, "devices": [{"resource": "a/b", "healthy": 10**12}]},
        {**NODE, "devices": [{"resource": "a/b", "healthy": 60000, "numaNodes": [n]} for n in (0, 1)]},
        {**NODE, "cpus": {"allocatable": "0-3", "cores": [["", 0, 0, 0]]}},
    ],
    ids=str,
)
async def test_an_invalid_response_is_reported_for_its_node_only(page: object, tmp_path: Path) -> None:
    listed = tmp_path / "daemons"
    listed.write_text(f"bad {json.dumps(page)}\ngood {json.dumps(NODE)}\n")
    code, out, _ = await command("nodes", "--daemons", str(listed), "-o", "json")
    bad, good = json.loads(out)["nodes"]
    assert (code, good["resources"][0]["free"]) == (0, 3)
    assert "cannot decode /state" in bad["problem"]


async def test_no_other_daemon_answers(tmp_path: Path) -> None:
    listed = tmp_path / "daemons"
    listed.write_text("a http://127.0.0.1:1\nb http://127.0.0.1:1\n")
    code, out, err = await command("nodes", "--daemons", str(listed))
    assert (code, out) == (3, "")
    assert "no other daemon can be read: a: " in err


@pytest.mark.parametrize("name", ["nodes", "report", "assess", "state"])
async def test_without_a_local_daemon_the_error_names_the_kubectl_plugin(name, tmp_path):
    config = tmp_path / "config.yaml"
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        config.write_text(f"http: {{address: '127.0.0.1:{closed.getsockname()[1]}'}}")
        code, _, err = await command(name, "--config", str(config))
    assert code == 1
    assert "kubectl numaplace" in err


@pytest.mark.parametrize(
    ("request_text", "code", "expected"),
    [
        ("gpu=2,cpu=1", 0, '"nvidia.com/gpu": 2'),
        ("vf=1", 2, 'ambiguous resource "vf": expected one of intel.com/vf, mellanox.com/vf'),
        ("gpus=1", 2, 'unknown resource "gpus": expected one of cpu, intel.com/vf'),
        ("gpu=1,nvidia.com/gpu=1", 2, "duplicate resource nvidia.com/gpu"),
    ],
)
async def test_fit_takes_a_unique_resource_without_its_domain(request_text, code, expected, tmp_path):
    listed = tmp_path / "daemons"
    with listed.open("w") as file:
        for node, names in {"a": ("nvidia.com/gpu", "intel.com/vf"), "b": ("mellanox.com/vf",)}.items():
            devices = [{"resource": name, "healthy": 4, "numaNodes": [0]} for name in names]
            print(node, json.dumps({**NODE, "devices": devices}), file=file)
    exit_code, out, err = await command("fit", request_text, "--daemons", str(listed), "-o", "json")
    assert exit_code == code
    assert expected in out + err


def test_the_marker_does_not_count_in_a_request():
    assert parse_request("cpu=2,numaplace.io/numa=1") == {"cpu": 2}


async def test_assess_replays_the_running_pods(root: Path) -> None:
    http = http_anywhere()
    site = build_site(root, machine=replace(MACHINE, static_cpus=False, static_memory=False))
    site.poll_seconds = 0.05
    kubelet = {**site.document()["kubelet"], "configFile": str(site.kubelet_file())}
    async with site.kubelet, site.serving(http=http, kubelet=kubelet) as served:
        await site.admit("a-small", {GPU: 1}, affinity=0b01)
        await site.admit("b-small", {GPU: 1}, affinity=0b10)
        await site.admit("c-train", {GPU: 4})
        await served.listed(2)
        config = str(site.write(site.document(http=http)))
        code, out, _ = await command("assess", "--config", config, "-o", "json")
        _, text, _ = await command("assess", "--config", config)
    assert '"spread" is already active.' in text
    found = json.loads(out)
    (group,) = found["groups"]
    assert (code, found["problems"], group["now"]["splitContainers"]) == (0, [], 1)
    split = {(one["enforcement"], one["strategy"]): one["splitContainers"] for one in group["estimates"]}
    assert (split["preferred", "most-allocated"], split["preferred", "least-allocated"]) == (0, 1)
    assert group["recommended"]["strategy"] == "most-allocated"
