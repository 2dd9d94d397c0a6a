"""``kubectl numaplace`` with a kubectl that answers from a file. The real one: e2e/cluster."""

from __future__ import annotations

import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
from numaplace import __version__
from numaplace.cli.fleet.report import DATA_AGE
from numaplace.doctor.cluster_objects import ClusterObjects, Listing, Policies, parse_cluster_objects
from yaml_text import read_yaml

FOLDER = Path(__file__).parents[2] / "kubectl-plugin"
FAKE = Path(__file__).with_name("fake_kubectl.sh")
FILE = "/etc/numaplace/config.yaml"
OBJECTS = "--cluster-objects"
DOCTOR = ("numaplace", "doctor", "--config", FILE)
COMMANDS = ["explain", "nodes", "fit", "report"]  # about the cluster
COMMANDS += ["inspect", "topology", "doctor", "config", "scenario", "logs", "version"]
COMMANDS += ["restart-plugins", "cleanup"]


def pod(
    node: str,
    name: str,
    *,
    phase: str = "Running",
    deleted: str = "",
    ready: str = "true",
    address: str = "10.1.0.1",
    namespace: str = "numaplace",
) -> str:
    arguments = f'["run","--config","{FILE}"]'
    return f"{node}|{namespace}|{name}|{phase}|{deleted}|{ready}|{address}|9477|{arguments}"


ONE = (pod("worker-1", "np-1"),)
TWO = (*ONE, pod("worker-2", "np-2"))


@dataclass
class Done:
    code: int
    out: str
    err: str


@dataclass
class Plugin:
    folder: Path
    env: dict[str, str] = field(default_factory=dict)

    def site(
        self,
        pods: Sequence[str],
        *,
        said: Mapping[str, tuple[str, str, int]] | None = None,
        refused: Sequence[str] = (),
        nodes: Sequence[str] = ("worker-1", "worker-2", "worker-3"),
        plugins: Sequence[str] = (),
    ) -> None:
        site = self.folder / "site"
        shutil.rmtree(site, ignore_errors=True)
        (site / "said").mkdir(parents=True)
        for name, lines in {"pods": pods, "refused": refused, "nodes": nodes, "plugins": plugins}.items():
            (site / name).write_text("".join(f"{line}\n" for line in lines))
        for key, (out, err, code) in (said or {}).items():
            for suffix, text in {"out": out, "err": err, "code": f"{code}\n"}.items():
                (site / "said" / f"{key}.{suffix}").write_text(text)

    def __call__(self, *arguments: str, program: str = "kubectl-numaplace") -> Done:
        path = f"{self.folder}:{FOLDER}:{os.environ['PATH']}"
        done = subprocess.run(
            [str(FOLDER / program), *arguments],
            env={"PATH": path, "HOME": "/nonexistent", **self.env},
            capture_output=True,
            text=True,
            check=False,
        )
        return Done(done.returncode, done.stdout, done.stderr)

    @contextmanager
    def started(self, *arguments: str) -> Iterator[subprocess.Popen[str]]:
        path = f"{self.folder}:{FOLDER}:{os.environ['PATH']}"
        with subprocess.Popen(
            [str(FOLDER / "kubectl-numaplace"), *arguments],
            env={"PATH": path, "HOME": "/nonexistent"},
            stdout=subprocess.PIPE,
            text=True,
        ) as running:
            yield running

    def calls(self, verb: str) -> list[list[str]]:
        """The calls of kubectl with this verb."""
        calls = (record.split("\x1f")[:-1] for record in (self.folder / "calls").read_text().split("\x1e"))
        return [call for call in calls if verb in call and "can-i" not in call]

    def objects(self) -> ClusterObjects:
        """Return the objects as the only node's doctor reads them."""
        objects = parse_cluster_objects((self.folder / "stdin").read_text(), source="the plugin")
        assert not objects.unknown_keywords
        assert objects.unread | objects.unserved <= set(Listing)
        return objects

    def ran(self) -> list[list[str]]:
        """What was run in pods."""
        return [call[call.index("--") + 1 :] for call in self.calls("exec")]


@pytest.fixture
def plugin(tmp_path: Path) -> Plugin:
    (tmp_path / "kubectl").symlink_to(FAKE)
    return Plugin(tmp_path)


@pytest.mark.parametrize(
    ("asked", "ran"),
    [
        (("inspect",), ["numaplace", "inspect", "--config", FILE]),
        (("topology",), ["numaplace", "topology", "--config", FILE]),
        (("inspect", "-o", "json"), ["numaplace", "inspect", "--config", FILE, "-o", "json"]),
        (("doctor", "--node", "worker-1"), [*DOCTOR, OBJECTS]),
        (("--node=worker-1", "doctor", "-ojson"), [*DOCTOR, "-o", "json", OBJECTS]),
        (("inspect", "worker-1"), ["numaplace", "inspect", "--config", FILE]),
        (("inspect", "-o=yaml", "node/worker-1"), ["numaplace", "inspect", "--config", FILE, "-o", "yaml"]),
        (("inspect", "-A"), ["numaplace", "inspect", "--config", FILE]),
        (("config", "check", "worker-1"), ["numaplace", "config", "check", FILE]),
        (("config", "check"), ["numaplace", "config", "check", FILE]),
        (("scenario",), ["numaplace", "simulate", "--from-node", "--config", FILE]),
        (("config", "check", "-o", "json"), ["numaplace", "config", "check", FILE, "-o", "json"]),
        (("doctor", "--socket", "/a b"), [*DOCTOR, "--socket", "/a b", OBJECTS]),
        (("inspect", "--", "--node"), ["numaplace", "inspect", "--config", FILE, "--node"]),
    ],
    ids=lambda value: " ".join(value) if isinstance(value, tuple) else "",
)  # fmt: skip
def test_runs_the_command_in_the_pod_and_passes_what_it_says(
    plugin: Plugin, asked: tuple[str, ...], ran: list[str]
) -> None:
    plugin.site(ONE, said={"np-1": ("a table\n\nand one more\n", "a warning\n", 1)})
    done = plugin(*asked)
    assert done == Done(1, "a table\n\nand one more\n", "a warning\n")
    assert plugin.ran() == [ran]
    (call,) = plugin.calls("exec")
    assert call[:6] == ["exec", "--namespace", "numaplace", "np-1", "--container", "numaplace"]


@pytest.mark.parametrize(
    "argument", ["--config=/a b/c.yaml", '--config","/a b/c.yaml', '--http","off","--config","/a b/c.yaml']
)
def test_the_configuration_file_is_the_one_of_the_daemon(plugin: Plugin, argument: str) -> None:
    plugin.site(
        (f'worker-1|numaplace|np-1|Running||true|||["run","{argument}"]',), said={"np-1": ("", "", 0)}
    )
    assert plugin("config", "check").code == 0
    assert plugin.ran() == [["numaplace", "config", "check", "/a b/c.yaml"]]


def test_a_daemon_without_a_configuration_file(plugin: Plugin) -> None:
    plugin.site(('worker-1|numaplace|np-1|Running||true|||["run"]',), said={"np-1": ("fine\n", "", 0)})
    assert plugin("doctor").out == "fine\n"
    assert plugin.ran() == [["numaplace", "doctor", OBJECTS]]
    done = plugin("config", "check")
    assert (done.code, done.out) == (1, "")
    assert "names no configuration file" in done.err


def test_options_of_kubectl_and_the_way_to_the_pods(plugin: Plugin) -> None:
    plugin.site((pod("worker-1", "np-1", namespace="kube-system"),), said={"np-1": ("", "", 0)})
    plugin("inspect", "--context", "one of two", "-n", "kube-system", "-l", "app=np", "--container=np")
    for call in plugin.calls("--context=one of two"):
        assert call[call.index("--namespace") + 1] == "kube-system"
    (listed,) = plugin.calls("get")
    assert listed[listed.index("--selector") + 1] == "app=np"
    (ran,) = plugin.calls("exec")
    assert ran[ran.index("--container") + 1] == "np"
    plugin.env["NUMAPLACE_NAMESPACE"] = "infra"
    plugin("inspect")
    assert "infra" in plugin.calls("get")[-1]


def test_several_nodes_have_their_name_above_and_the_worst_code(plugin: Plugin) -> None:
    plugin.site(TWO, said={"np-1": ("fine\n", "", 0), "np-2": ("not fine\n", "", 1)})
    done = plugin("doctor", "--all-nodes")
    assert done == Done(1, "=== worker-1 ===\nfine\n\n=== worker-2 ===\nnot fine\n", "")
    again = plugin("doctor", "--node", "worker-2", "--node", "worker-1")
    assert again.out == "=== worker-2 ===\nnot fine\n\n=== worker-1 ===\nfine\n"


def test_many_nodes_are_told_in_order_and_each_once(plugin: Plugin) -> None:
    names = [f"worker-{number:02}" for number in range(19)]
    said = {f"np-{name}": (f"{name}\n", f"error of {name}\n", 0) for name in names}
    plugin.site([pod(name, f"np-{name}") for name in reversed(names)], said=said)
    done = plugin("inspect", "--all-nodes")
    assert done.code == 0
    assert done.out == "\n".join(f"=== {name} ===\n{name}\n" for name in names)
    assert done.err.split("\n") == [*(f"error of {name}" for name in names), ""]


def test_several_nodes_as_json_are_one_object(plugin: Plugin) -> None:
    pods = (*TWO, pod("worker-3", "np-3", phase="Pending", ready=""))
    said: dict[str, tuple[str, str, int]] = {
        "np-1": ('{"ok":\n true}\n', "", 0),
        "np-2": ("", "numaplace: refused\n", 2),
    }
    plugin.site(pods, said=said)
    done = plugin("doctor", "--all-nodes", "-o", "json")
    assert json.loads(done.out) == {"worker-1": {"ok": True}, "worker-2": None, "worker-3": None}
    assert done.code == 2
    assert "numaplace: refused" in done.err
    assert "worker-3 is not running (pod np-3: Pending)" in done.err


def test_several_nodes_as_yaml_are_one_mapping(plugin):
    pods = (*TWO, pod("123", "np-3", phase="Pending", ready=""))
    plugin.site(pods, said={"np-1": ("a:\n- 1\nb: |-\n  x\n\n  y\n", "", 0), "np-2": ("[]\n", "", 0)})
    done = plugin("inspect", "--all-nodes", "-o", "yaml")
    assert read_yaml(done.out) == {"worker-1": {"a": [1], "b": "x\n\ny"}, "worker-2": [], "123": None}


@pytest.mark.parametrize(
    "name",
    ["../../keep", "nodes/n2", 'a"b', "--help", "a b", "*", "$(x)", "a\nb", "N1", "a..b", "a.-b", "n" * 254],
)
def test_an_invalid_node_name_is_rejected(plugin, name):
    done = plugin("inspect", "worker-1", f"--node={name}")
    assert (done.code, done.out) == (2, "")
    assert "invalid node name" in done.err
    assert name.startswith("-") or plugin("inspect", "worker-1", name).code == 2
    assert not (plugin.folder / "calls").exists()


def test_the_longest_node_name_and_a_repeated_one(plugin):
    name = "n" * 253
    plugin.site((*ONE, pod(name, "np-2")), said={"np-1": ("1\n", "", 0), "np-2": ("2\n", "", 0)})
    done = plugin("inspect", "-o", "json", name, "worker-1", f"node/{name}")
    assert json.loads(done.out, object_pairs_hook=list) == [(name, 2), ("worker-1", 1)]


def test_connection_options_reach_kubectl_and_not_the_pod(plugin):
    plugin.site(ONE, said={"np-1": ("", "", 0)})
    given = ["--as-group", "a *", "--as-group=b", "--token", "t", "-s", "u", "--insecure-skip-tls-verify"]
    assert plugin("inspect", *given, "worker-1").code == 0
    expected = ["--as-group=a *", "--as-group=b", "--token=t", "--server=u", "--insecure-skip-tls-verify"]
    assert [call[:5] for call in plugin.calls("get") + plugin.calls("exec")] == [expected] * 2
    assert plugin.ran() == [["numaplace", "inspect", "--config", FILE]]


@pytest.mark.parametrize(
    "options", ["--all-containers", "--ignore-errors", "-pf", "--tail -1", "--since 1m", "--prefix=false"]
)
def test_an_option_of_logs_does_not_consume_the_node(plugin, options):
    plugin.site(TWO, said={"np-2": ("{}\n", "", 0)})
    assert plugin("logs", *options.split(), "worker-2") == Done(0, "{}\n", "")
    # kubectl rejects --all-containers together with a container.
    container = [] if options == "--all-containers" else ["--container", "numaplace"]
    assert plugin.calls("logs") == [
        ["logs", "--namespace", "numaplace", "np-2", *container, *options.split()]
    ]


def test_the_log_of_the_only_node_can_be_followed(plugin):
    plugin.site(ONE, said={"np-1": ("{}\n", "", 0)})
    assert plugin("logs", "--all-nodes", "-f") == Done(0, "{}\n", "")


@pytest.mark.parametrize(
    ("arguments", "node"),
    [
        ("config check --on-node", "n1"),
        ("inspect -w", "10.0.0.1"),
        ("inspect -w", "1st"),
        ("inspect -w5", "n1"),
    ],
)
def test_a_flag_does_not_consume_the_node(plugin, arguments, node):
    plugin.site(ONE, nodes=())
    assert f"node {node} not found;" in plugin(*arguments.split(), node).err


KUBELET = "/var/lib/kubelet/device-plugins"
PLUGINS = (
    f'worker-1|gpu/served|{KUBELET}|"/var/lib/numaplace/device-plugins"|',
    f'worker-2|gpu/by-variable|{KUBELET}|"{KUBELET}"|"{KUBELET}/numaplace/kubelet.sock"',
    f'worker-3|net/by-volume|{KUBELET}|"/data/plugins"|',
    'worker-3|net/by-volume|/var/lib/kubelet/plugins_registry|"/var/lib/numaplace/plugins_registry"|',
    f'worker-4|gpu/direct|{KUBELET}|"{KUBELET}"|"{KUBELET}/kubelet.sock"',
    f'worker-5|gpu/microk8s|{KUBELET}|"/var/snap/microk8s/common{KUBELET}"|',
    'worker-6|storage/csi|/var/lib/kubelet|"/data/k8s"|',
)


@pytest.mark.parametrize(
    ("pods", "arguments", "expected"),
    [
        (ONE, (), ["worker-2: gpu/by-variable", "worker-3: net/by-volume"]),
        (ONE, ("--all-nodes", "-o", "json"), ["worker-2: gpu/by-variable", "worker-3: net/by-volume"]),
        ((), (), ["worker-1: gpu/served", "worker-2: gpu/by-variable", "worker-3: net/by-volume"]),
        ((pod("worker-2", "np-2", phase="Pending"),), ("worker-2",), ["worker-2: gpu/by-variable"]),
        ((), ("worker-3",), ["worker-3: net/by-volume"]),
        (ONE, ("worker-1",), []),
    ],
)
def test_doctor_finds_redirected_plugins_if_no_daemon_can_judge(plugin, pods, arguments, expected):
    plugin.site(pods, said={"np-1": ("{}\n", "", 0)}, plugins=PLUGINS, refused=[OBJECTS])
    done = plugin("doctor", *arguments)
    assert re.findall(r"^  (\S+: \S+)$", done.err, re.MULTILINE) == expected
    assert done.code == bool(expected)
    assert (
        re.findall(r"kubectl (label|numaplace restart-plugins)", done.err)
        == ["numaplace restart-plugins"] * done.code
    )
    assert json.loads(done.out or "0") is not None


def test_doctor_finds_redirected_plugins_beside_a_daemon_that_was_rolled_back(plugin):
    plugin.site(ONE, said={"np-1": ("fine\n", "", 0)}, plugins=PLUGINS[:1], refused=["relay"])
    assert plugin("doctor").err == ""
    assert plugin.objects().stranded == ("worker-1: gpu/served",)


def test_doctor_says_what_an_older_daemon_cannot_check(plugin):
    plugin.site(ONE, said={"np-1": ("fine\n", "", 0)}, refused=[OBJECTS])
    done = plugin("doctor")
    assert (done.code, done.out, plugin.ran()[-1]) == (0, "fine\n", list(DOCTOR))
    assert re.fullmatch(r".*worker-1 is older than this plugin, .*gate.* not checked.*\n", done.err)


@pytest.mark.parametrize(("code", "shown"), [(1, False), (137, True)])
def test_kubectl_remarks_only_on_the_exit_of_a_killed_command(plugin, code, shown):
    remark = f"command terminated with exit code {code}\n"
    plugin.site(ONE, said={"np-1": ("findings\n", f"a warning\n{remark}", code)})
    assert plugin("doctor") == Done(code, "findings\n", "a warning\n" + remark * shown)


BARE = f'worker-7|gpu/bare|{KUBELET}|"/var/lib/numaplace/device-plugins"|'


@pytest.mark.parametrize(
    ("arguments", "plugins", "refused", "deleted", "code"),
    [
        ((), PLUGINS, (), ["by-variable", "by-volume"], 0),
        ((), PLUGINS, ["relay"], ["by-variable", "served", "by-volume"], 0),
        ((), PLUGINS[:2], ["undo"], ["by-variable"] * 2, 1),
        ((), (BARE, *PLUGINS[:2]), (), ["by-variable"], 1),
        ((), PLUGINS[3:], ["list pods everywhere"], [], 1),
        (("worker-1", "worker-4"), PLUGINS, (), ["served"], 0),
        (("worker-1", "worker-4", "worker-6", "--vendor", "nvidia,amd"), PLUGINS, (), ["direct"], 0),
        (("worker-4",), PLUGINS, (), [], 0),
        (("--vendor", "nvidia"), PLUGINS, (), [], 2),
        (("worker-4", "--vendor", "nvidia,nvida"), PLUGINS, (), [], 2),
        (("--dry-run=client",), PLUGINS, (), [], 2),
    ],
)
def test_restart_plugins_deletes_only_the_pods_that_need_it(
    plugin, arguments, plugins, refused, deleted, code
):
    (plugin.folder / "sleep").symlink_to(shutil.which("true"))
    plugin.site(ONE, plugins=plugins, refused=refused)
    done = plugin("restart-plugins", *arguments)
    assert (re.findall(r'pod "(.*)" deleted', done.out), done.code) == (deleted, code), done.err
    assert ("KUBELET_SOCKET" in done.err) == ("undo" in refused)


def test_doctor_says_when_it_cannot_look_for_redirected_plugins(plugin):
    plugin.site(ONE, said={"np-1": ("fine\n", "", 0)}, refused=["list pods everywhere"])
    done = plugin("doctor")
    assert (done.code, done.out) == (0, "fine\n")
    assert plugin.objects().unread == {Listing.PODS}


def test_one_of_several_has_to_be_named(plugin: Plugin) -> None:
    plugin.site(TWO)
    done = plugin("inspect")
    assert (done.code, done.out) == (2, "")
    assert "several nodes have a daemon: worker-1 worker-2. Name one, or use --all-nodes" in done.err


def test_the_pod_that_runs_is_asked_and_not_the_one_that_ends(plugin: Plugin) -> None:
    pods = (
        pod("worker-1", "old", deleted="2026-11-30T00:00:00Z"),
        pod("worker-1", "failed", phase="Failed", ready="false"),
        pod("worker-1", "new"),
    )
    plugin.site(pods, said={"new": ("fine\n", "", 0)})
    assert plugin("inspect") == Done(0, "fine\n", "")


@pytest.mark.parametrize(
    ("old_is_ready", "serving", "address"), [("true", "z-old", 1), ("false", "a-new", 2)]
)
def test_of_two_pods_on_a_node_the_oldest_ready_one_is_asked(plugin, old_is_ready, serving, address):
    pods = (pod("worker-1", "z-old", ready=old_is_ready), pod("worker-1", "a-new", address="10.1.0.2"))
    plugin.site(pods, said={serving: ("a table\n", "", 0)})
    assert plugin("nodes") == Done(0, "a table\n", "")
    assert (plugin.folder / "stdin").read_text().split() == ["worker-1", f"http://10.1.0.{address}:9477"]
    assert ".metadata.creationTimestamp" in plugin.calls("get")[0]


def case(text: str, *arguments: str, code: int = 1, **site: Any) -> Any:
    return pytest.param(arguments, {"pods": TWO, **site}, code, text, id=text)


@pytest.mark.parametrize(
    ("arguments", "site", "code", "text"),
    [
        case("node nowhere not found; these have a daemon: worker-1 worker-2", "doctor", "--node=nowhere"),
        case("node worker-3 has no daemon in namespace numaplace", "doctor", "--node", "worker-3"),
        case(
            "node nowhere has no daemon in namespace numaplace",
            "doctor", "--node", "nowhere", refused=["get nodes"],
        ),
        case("no pod with app.kubernetes.io/name=numaplace found", "doctor", pods=()),
        case("another namespace, use --namespace NAME", "doctor", "--node", "worker-1", pods=()),
        case("another namespace, use --namespace", "nodes", pods=()),
        case("kubectl label node NODE numaplace.io/enabled=true", "assess", pods=()),
        case(
            "is not running (pod np-1: being deleted, Running)",
            "doctor", "--node", "worker-1", pods=(pod("worker-1", "np-1", deleted="2026-11-30T00:00:00Z"),),
        ),
        case("this user may not list pods in namespace numaplace", "doctor", refused=["list pods"]),
        case(
            "this user may not exec there; required permissions: get and list on pods, get and create",
            "doctor", "--node", "worker-1", refused=["create pods exec"],
        ),
        case(
            "this user may not read logs there",
            "logs", "--node", "worker-1", refused=["logs pods", "get pods log"],
        ),
        case(
            "pod np-1 is not Ready. Its log: kubectl --namespace numaplace logs np-1",
            "doctor",
            pods=(pod("worker-1", "np-1", ready="false"),), said={"np-1": ("", "container not found\n", 1)},
        ),
        case("cleanup takes no node", "cleanup", "worker-1", code=2),
        case("has no options of its own", "cleanup", "--dry-run=client", code=2),
        case("unknown command: run", "run", code=2),
        case("unknown command: demo", "demo", code=2),
        case("config has one subcommand: check", "config", code=2),
        case("--node needs a value", "doctor", "--node", code=2),
        case("--namespace needs a value", "doctor", "--namespace=", code=2),
        case("either a node or --all-nodes", "doctor", "worker-1", "--all-nodes", code=2),
        case("either a node or --all-nodes", "doctor", "--node", "worker-1", "--all-nodes", code=2),
        case('format "wide": must be table, json or yaml', "nodes", "-o", "wide", code=2),
        case("fit needs a request, such as nvidia.com/gpu=4", "fit", code=2),
        case("doctor cannot be watched", "doctor", "-w", code=2),
        case('invalid interval "soon": must be a number', "inspect", "--watch=soon", code=2),
        case("cannot follow several nodes", "logs", "--all-nodes", "-f", code=2),
        case("cannot follow several nodes", "logs", "-pf", "worker-1", "worker-2", code=2),
        case("cannot follow several nodes", "logs", "-A", "--follow=true", code=2),
        case("--tail needs a value", "logs", "--tail", code=2),
        case("node nowhere not found; these have a daemon", "nodes", "nowhere"),
        case("no pod with app.kubernetes.io/name=numaplace found in any", "nodes", "-A", pods=()),
        case("no daemon is ready", "report", pods=(pod("worker-1", "np-1", ready="false"),)),
    ],
)  # fmt: skip
def test_what_is_wrong_is_said(
    plugin: Plugin, arguments: tuple[str, ...], site: dict[str, Any], code: int, text: str
) -> None:
    plugin.site(**site)
    done = plugin(*arguments)
    assert done.code == code
    assert done.out == ""
    assert text in done.err


def test_nothing_runs_in_a_pod_that_is_not_a_question(plugin: Plugin) -> None:
    plugin.site(ONE, said={"np-1": ("", "", 0)})
    for command in ("run", "demo", "simulate", "explain", "config set", "sh"):
        assert plugin(*command.split()).code == 2
    assert not (plugin.folder / "calls").exists()


def test_no_kubectl(plugin: Plugin) -> None:
    plugin.env["KUBECTL"] = "kubectl-of-nowhere"
    done = plugin("inspect")
    assert (done.code, done.err) == (1, "kubectl numaplace: kubectl-of-nowhere not found in PATH\n")


@pytest.mark.parametrize(
    "site",
    [
        {"pods": ONE, "said": {"np-1": ("", "invalid choice: 'nodes'\n", 2)}},
        {"pods": ONE, "said": {"np-1": ("", "Forbidden\n", 1)}, "refused": ["exec"]},
        {"pods": (pod("worker-1", "np-1", ready="false"),)},
    ],
    ids=["an old daemon", "no permission", "not ready"],
)
def test_nodes_lists_the_pods_if_no_daemon_can_be_read(plugin, site):
    plugin.site(**site)
    done = plugin("nodes")
    assert (done.code, done.out.split()[:7]) == (
        0,
        ["NODE", "POD", "PHASE", "READY", "worker-1", "np-1", "Running"],
    )
    assert "could not be read" in done.err
    assert plugin("nodes", "-o", "json").code != 0


def test_one_daemon_is_asked_about_all_nodes(plugin: Plugin) -> None:
    pods = (
        pod("worker-2", "np-2", address="fd00::2"),
        pod("worker-1", "np-1"),
        pod("worker-1", "old", deleted="2026-11-30T00:00:00Z", address="10.1.0.9"),
        pod("worker-3", "np-3", phase="Pending", ready="", address=""),
    )
    plugin.site(pods, said={"np-1": ("a table\n", "", 0), "np-2": ("a table\n", "", 0)})
    assert plugin("nodes") == Done(0, "a table\n", "")
    assert plugin.ran() == [["numaplace", "nodes", "--daemons", "-"]]
    asked = (plugin.folder / "stdin").read_text().split("\n")
    assert dict(line.split(" ", 1) for line in asked if line) == {
        "worker-1": "http://10.1.0.1:9477",
        "worker-2": "http://[fd00::2]:9477",
        "worker-3": "! pod np-3: Pending",
    }


def test_assess_runs_in_one_pod_with_its_options(plugin: Plugin) -> None:
    plugin.site(TWO, said={"np-1": ("values\n", "", 0), "np-2": ("values\n", "", 0)})
    assert plugin("assess", "--strategy", "least-allocated") == Done(0, "values\n", "")
    assert plugin.ran() == [["numaplace", "assess", "--strategy", "least-allocated", "--daemons", "-"]]


def test_doctor_gets_the_requests_of_its_node_and_assess_those_of_all(plugin: Plugin) -> None:
    lines = ["strategy numaplace/np OnDelete 0"]
    for node in ("a.b", "a-b"):
        lines += [f"allocatable {node} node,cpu=4", f"requests {node} app,cpu=1"]
        lines += [f"daemon-pod {node} numaplace/np/np app,cpu=1"]
    said = {"np-1": ("fine\n", "", 0), "rollout": ("\n".join(lines), "", 0)}
    plugin.site([pod("a.b", "np-1")], said=said)
    assert plugin("doctor").code == 0
    (rollout,) = plugin.objects().rollouts
    assert (rollout.daemon.node, rollout.free["cpu"], rollout.surges) == ("a.b", 3000, False)
    assert plugin("assess").code == 0
    assert set((plugin.folder / "stdin").read_text().partition("---")[2].strip().splitlines()) == set(lines)


def test_each_is_asked_where_they_do_not_answer_each_other(plugin: Plugin) -> None:
    """A NetworkPolicy may be between them."""
    pods = (*TWO, pod("worker-3", "np-3", phase="Pending", ready="", address=""))
    refused = ("", "numaplace: no other daemon can be read\n", 3)
    said = {f"np-{n} state": (f'{{"version":"{n}"}}\n', "", 0) for n in (1, 2)}
    plugin.site(pods, said={**said, "np-1": refused, "np-2": refused})
    done = plugin("fit", "nvidia.com/gpu=4", "worker-1", "worker-3", "-o", "json")
    assert done.code == 3, "as the stand-in says it again"
    command = ["numaplace", "fit", "nvidia.com/gpu=4", "-o", "json", "--daemons", "-"]
    assert plugin.ran() == [command, ["numaplace", "state", "--config", FILE], command]
    lines = (plugin.folder / "stdin").read_text().split("\n")
    assert lines[-4:-2] == [
        'worker-1 {"version":"1"}',
        "worker-3 ! the daemon of node worker-3 is not running (pod np-3: Pending). See: kubectl --namespace "
        "numaplace describe pod --selector app.kubernetes.io/name=numaplace",
    ]


def test_fit_gets_the_clusters_objects_and_context_but_no_credentials(plugin):
    said = {"np-1": ("table\n", "", 1), "listed nodes": ("node\tworker-1\n", "", 0)}
    plugin.site(ONE, said=said, refused=["list pods everywhere"])
    done = plugin("fit", "gpu=8", "--context", "a b", "--token", "secret", "--kubeconfig", "file")
    assert done == Done(1, "table\n", "")
    appendix = (plugin.folder / "stdin").read_text().partition("---")[2]
    assert list(filter(None, appendix.splitlines())) == [
        "option\t--context=a b",
        "option\t--kubeconfig=file",
        "node\tworker-1",
        "unread\tpods",
    ]


def test_fit_is_repeated_without_the_objects_for_the_oldest_daemon(plugin):
    error = "numaplace: --daemons -: line 2: allowed is a node's name, a blank, and an address\n"
    plugin.site(ONE, said={"np-1": ("", error, 2), "listed nodes": ("node\tworker-1\n", "", 0)})
    plugin("fit", "gpu=8")
    assert len(plugin.ran()) == 2
    assert (plugin.folder / "stdin").read_text().count("---") == 1


def test_daemons_of_all_namespaces(plugin: Plugin) -> None:
    pods = (pod("worker-1", "np-1", namespace="infra"), pod("worker-2", "np-2", namespace="edge"))
    plugin.site(pods, said={"np-1": ("one\n", "", 0), "np-2": ("two\n", "", 0)})
    assert plugin("inspect", "-A").out == "=== worker-1 ===\none\n\n=== worker-2 ===\ntwo\n"
    (listed,) = plugin.calls("get")
    assert "--all-namespaces" in listed
    assert {call[2] for call in plugin.calls("exec")} == {"infra", "edge"}


def test_version(plugin: Plugin) -> None:
    assert plugin("version", "--client") == Done(0, f"Client Version: v{__version__}\n", "")
    plugin.site(TWO, said={"np-1": ("numaplace 1.2.3\n", "", 0)})
    assert plugin("version").out == (
        f"Client Version: v{__version__}\nDaemon Version: v1.2.3 (node worker-1)\n"
    )


def test_watching_shows_what_has_changed(plugin: Plugin) -> None:
    plugin.site(ONE, said={"np-1": ("first\n", "", 0)})
    with plugin.started("inspect", "worker-1", "--watch", "0.05") as watching:
        assert watching.stdout is not None
        assert watching.stdout.readline() == "first\n"
        plugin.site(ONE, said={"np-1": ("second\n", "", 0)})
        assert watching.stdout.readline() == "second\n"
        watching.terminate()
    assert {tuple(ran) for ran in plugin.ran()} == {("numaplace", "inspect", "--config", FILE)}


def test_watching_a_report_ignores_the_age_of_its_data(plugin):
    (plugin.folder / "sleep").write_text("#!/bin/sh\nkill $PPID\n")
    (plugin.folder / "sleep").chmod(0o755)
    plugin.site(ONE, said={"np-1": (f"a table\n\n{DATA_AGE.format(seconds=3)}\n", "", 0)})
    assert plugin("report", "--watch").out == "a table\n"


def test_logs_pass_arguments_to_kubectl(plugin: Plugin) -> None:
    plugin.site(ONE, said={"np-1": ("{}\n", "", 0)})
    assert plugin("logs", "--tail", "1", "-f") == Done(0, "{}\n", "")
    assert plugin.calls("logs")[0][-3:] == ["--tail", "1", "-f"]


@pytest.mark.parametrize("arguments", [(), ("--help",), ("nonsense", "--help")])
def test_help_asks_nobody(plugin: Plugin, arguments: tuple[str, ...]) -> None:
    done = plugin(*arguments)
    assert (done.code, done.err) == (0, "")
    for word in ("inspect", "doctor", "config check", "--node", "--all-nodes", "Exit codes"):
        assert word in done.out
    assert not (plugin.folder / "calls").exists()


@pytest.mark.parametrize(
    "command",
    [
        "explain",
        "nodes",
        "fit",
        "report",
        "inspect",
        "topology",
        "doctor",
        "config",
        "scenario",
        "logs",
        "support",
        "version",
    ],
)
def test_each_command_has_its_own_help(plugin: Plugin, command: str) -> None:
    done = plugin(command, "-h")
    assert (done.code, done.err) == (0, "")
    assert done.out.startswith(f"Usage: kubectl numaplace {command} ")
    assert f"\n  kubectl numaplace {command}" in done.out
    assert f"\n  {command} " in plugin("--help").out


@pytest.mark.parametrize(
    ("words", "offered"),
    [
        (
            ("",),
            [
                "assess",
                "explain",
                "nodes",
                "fit",
                "affinity",
                "report",
                "inspect",
                "topology",
                "doctor",
                "config",
                "scenario",
                "logs",
                "support",
                "restart-plugins",
                "cleanup",
                "version",
            ],
        ),
        (("inspect", "w"), ["worker-1", "worker-2"]),
        (("config", ""), ["check"]),
        (("doctor", "--node", "w"), ["worker-1", "worker-2"]),
        (("doctor", "-o", ""), ["table", "json", "yaml"]),
    ],
)
def test_completion(plugin: Plugin, words: tuple[str, ...], offered: list[str]) -> None:
    plugin.site(TWO)
    done = plugin(*words, program="kubectl_complete-numaplace")
    assert (done.code, done.out.split()) == (0, [*offered, ":4"])


def test_package_for_krew(tmp_path: Path) -> None:
    """What krew does with it: fetch, compare the checksum, unpack, link the program."""
    source = "https://git.example.com/team/numaplace"
    for name in ("first", "again"):
        subprocess.run([FOLDER / "package.sh", tmp_path / name, source], check=True, capture_output=True)
    archive = tmp_path / "first/kubectl-numaplace.tar.gz"
    assert archive.read_bytes() == (tmp_path / "again/kubectl-numaplace.tar.gz").read_bytes()
    manifest = read_yaml((tmp_path / "first/numaplace.yaml").read_text())
    (platform,) = manifest["spec"]["platforms"]
    assert platform["sha256"] == hashlib.sha256(archive.read_bytes()).hexdigest()
    assert manifest["spec"]["version"] == f"v{__version__}"
    with tarfile.open(archive) as packed:
        packed.extractall(tmp_path, filter="data")
        assert {one["from"] for one in platform["files"]} == set(packed.getnames())
    done = subprocess.run(
        [str(tmp_path / platform["bin"]), "--help"], check=True, capture_output=True, text=True
    )
    assert "kubectl numaplace COMMAND" in done.stdout
    assert platform["uri"] == f"{source}/releases/download/v{__version__}/{archive.name}"
    for command in ("assess", "explain", "doctor", "version"):
        assert f"\n  {command} " in manifest["spec"]["description"]


def test_the_plugin_names_no_file_of_a_checkout() -> None:
    """Users install a copy of this one file."""
    text = (FOLDER / "kubectl-numaplace").read_text()
    assert [one for one in ("docs/", "charts/", "e2e/", ".md") if one in text] == []


def test_doctor_probes_the_binding_gate(plugin: Plugin) -> None:
    response = "denied the request: numaplace gate: ok"
    plugin.site(TWO, said={"np-2": ("fine\n", "", 0), "binding": ("", f"Warning: old\n{response}\n", 1)})
    assert plugin("doctor", "worker-2") == Done(0, "fine\n", "")
    objects = plugin.objects()
    assert (objects.node, objects.webhooks, objects.probe) == ("worker-2", ("np",), response)
    assert json.loads((plugin.folder / "binding").read_text())["target"] == {"name": "worker-2"}


@pytest.mark.parametrize(("refused", "code"), [((), 0), (["logs pods"], 1)])
def test_support_continues_after_a_failure_and_keeps_messages_out(plugin, refused, code):
    said = {"np-1": ("data\n", "hunter2\n", 0), "np-1 doctor": ("a problem\n", "", 1)}
    daemon = ONE[0].replace('"run"', '"run","hunter2"')
    plugin.site([daemon], said=said | {"--selector": ("the gate's log\n", "", 0)}, refused=refused)
    done = plugin("support", "--token=hunter2")
    assert (done.code, "hunter2" in done.out) == (code, False)
    sections = dict(re.findall(r"--- (.*) ---\n(.*)", done.out))
    assert (sections["worker-1: doctor"], sections["worker-1: scenario"]) == ("a problem", "data")
    assert sections["log of the gate in numaplace"] == ("(unavailable)" if refused else "the gate's log")


def test_explain_passes_a_bound_pod_to_the_daemon_of_its_node(plugin: Plugin) -> None:
    plugin.site(TWO, said={"node": ("worker-2", "", 0), "np-2": ("the cause\n", "", 0)})
    assert plugin("-n", "ml", "explain", "pod/train") == Done(0, "the cause\n", "")
    assert plugin.calls("json") == [["get", "pod", "--namespace", "ml", "--output", "json", "--", "train"]]
    assert plugin.calls("exec")[0][:4] == ["exec", "--namespace", "numaplace", "np-2"]
    assert plugin.ran() == [
        ["numaplace", "explain", "--config", FILE, "--filename", "-", "--namespace", "ml"]
    ]
    assert (plugin.folder / "stdin").read_text().strip() == '{"kind": "Pod"}'


@pytest.mark.parametrize("asked", [("train",), ("-f", "{}"), ("--filename={}",), ("-f{}",)])
def test_explain_passes_an_unbound_pod_or_a_file_after_all_daemons(
    plugin: Plugin, asked: tuple[str, ...]
) -> None:
    plugin.site(TWO, said={"node": ("", "", 0), "np-1": ("the cause\n", "", 1)})
    file = plugin.folder / "a pod.json"
    file.write_text('{"kind": "Pod"}')
    assert plugin("explain", *(word.format(file) for word in asked)) == Done(1, "the cause\n", "")
    assert plugin.ran() == [["numaplace", "explain", "--filename", "-", "--daemons", "-"]]
    sent = (plugin.folder / "stdin").read_text().strip()
    assert sent.endswith('worker-2 http://10.1.0.1:9477\n---\n{"kind": "Pod"}')


@pytest.mark.parametrize("asked", [(), ("p", "-f", "x"), ("-f", "/nonexistent"), ("-f", "a", "-f", "b")])
def test_explain_needs_one_pod_or_one_file(plugin: Plugin, asked: tuple[str, ...]) -> None:
    plugin.site(ONE)
    assert plugin("explain", *asked).code == 2


CAUSE = "NUMARejected: TopologyAffinityError: for container main cpu (16) fits nowhere."


def as_developer(plugin: Plugin, events: str, *refused: str) -> None:
    status = "uid-1|Failed TopologyAffinityError|Pod was rejected: Resources cannot be allocated"
    said = {"node": "worker-1", "status": status, "events": events}
    plugin.site(ONE, said={key: (text, "", 0) for key, text in said.items()}, refused=refused)


@pytest.mark.parametrize("refused", ["list pods", "create pods exec"])
def test_explain_shows_a_developer_the_pods_event(plugin: Plugin, refused: str) -> None:
    as_developer(plugin, f"Scheduled: assigned\n{CAUSE}\x1b\nTopologyAffinityError: locality\n", refused)
    done = plugin("explain", "train", "-n", "team")
    assert done == Done(0, f"Pod train: Failed TopologyAffinityError\n\n{CAUSE}\n", "")
    (call,) = plugin.calls("events")
    assert call[2:6] == ["--namespace", "team", "--field-selector", "involvedObject.uid=uid-1"]
    assert not plugin.ran()


def test_explain_shows_a_developer_the_gates_newest_denial(plugin: Plugin) -> None:
    denial = 'admission webhook "gate.numaplace.io" denied the request: numaplace gate: '
    as_developer(plugin, f"FailedScheduling: {denial}old\n" * 4, "list pods")
    (plugin.folder / "site/said/status.out").write_text(f"uid-1|Pending |{denial}new")
    assert plugin("explain", "train").out == "Pod train: Pending\n\nDenied: new\n"


def test_explain_suggests_no_rejection_for_a_running_pod(plugin: Plugin) -> None:
    as_developer(plugin, "", "list pods")
    (plugin.folder / "site/said/status.out").write_text("uid-1|Running |")
    message = plugin("explain", "train").err
    assert ("administrator" in message, "NUMARejected" in message) == (True, False)


def test_affinity_passes_a_file_to_one_daemon(plugin: Plugin) -> None:
    plugin.site(TWO, said={"np-1": ("affinity: {}\n", "", 0)})
    (plugin.folder / "pod.yaml").write_text("kind: Pod")
    done = plugin("affinity", "-f", str(plugin.folder / "pod.yaml"), "--goal", "spread")
    assert done == Done(0, "affinity: {}\n", "")
    assert plugin.ran() == [["numaplace", "affinity", "--filename", "-", "--goal", "spread"]]
    assert (plugin.folder / "stdin").read_text().strip() == "kind: Pod"
    assert plugin("affinity").code == 2


@pytest.mark.parametrize("refused", ["list pods", "create pods exec"])
def test_a_developer_gets_the_affinity_from_the_local_command(plugin, refused):
    plugin.site(ONE, refused=[refused])
    plugin.env["PATH"] = f"{plugin.folder}:{os.defpath}"
    arguments = ("affinity", "-f", str(FOLDER.parent / "docs/examples/test-pod.yaml"))
    assert "Install the command numaplace" in plugin(*arguments).err
    (plugin.folder / "numaplace").symlink_to(Path(sys.executable).with_name("numaplace"))
    done = plugin(*arguments)
    assert (done.code, "nodeAffinity" in done.out, plugin.ran()) == (0, True, [])


REMOVE = "  kubectl numaplace cleanup\n"
FIT_KEYS = ("cpus-1.nvidia.com.numaplace.io/gpu", "free.numaplace.io/cpu")


def labelled(nodes, policies):
    """Return kubectl's responses for nodes with fit labels, and these kinds of admission policies."""
    keys = (*FIT_KEYS, "numaplace.io/enabled")
    said = {"labels": "".join(f"{node} {key}\n" for node in nodes for key in keys)}
    said |= dict.fromkeys(("np-1", "np-2"), '{"fitLabels": true}')
    for kind, name in (("validating", "fit-labels"), ("mutating", "affinity")):
        objects = ("policy", "policybinding") if kind in policies else ("policy",)
        said[kind] = "".join(
            f"{kind}admission{one}.admissionregistration.k8s.io/np-{name}\n" for one in objects
        )
    return {key: (text, "", 0) for key, text in said.items()}


@pytest.mark.parametrize(
    ("pods", "policies", "refused", "nodes", "deleted", "code"),
    [
        pytest.param((), (), (), ["worker-1", "worker-2"], 1, 0, id="uninstalled"),
        pytest.param(TWO, (), ["relay"], ["worker-1", "worker-2"], 1, 0, id="rolled-back"),
        pytest.param(ONE, ["validating"], (), ["worker-2"], 0, 0, id="one-daemon-is-gone"),
        pytest.param(TWO, ["validating"], (), [], 0, 0, id="installed"),
        pytest.param((), (), ["undo"], ["worker-1", "worker-2"], 2, 1, id="redirected-again"),
        pytest.param(TWO, ["validating"], ["list pods"], [], 0, 1, id="daemons-unknown"),
        pytest.param((), (), ["list nodes"], [], 1, 1, id="labels-unknown"),
        pytest.param((), (), ["patch nodes"], ["worker-1", "worker-2"], 1, 1, id="not-permitted"),
    ],
)
def test_cleanup_undoes_only_what_no_daemon_keeps(plugin, pods, policies, refused, nodes, deleted, code):
    (plugin.folder / "sleep").symlink_to(shutil.which("true"))
    plugin.site(pods, said=labelled(["worker-1", "worker-2"], policies), plugins=PLUGINS[:1], refused=refused)
    done = plugin("cleanup")
    assert (len(plugin.calls("delete")), done.code) == (deleted, code), done.err
    removal = ["label", "nodes", *nodes, *(f"{key}-" for key in FIT_KEYS)]
    assert plugin.calls("label") == [removal] * bool(nodes)


@pytest.mark.parametrize(
    ("response", "removed", "code"),
    [(('{"fitLabels": false}', "", 0), ["worker-2"], 0), (("", "Forbidden", 1), [], 1)],
)
def test_cleanup_asks_the_daemons_if_the_policy_remains(plugin, response, removed, code):
    plugin.site(TWO, said=labelled(["worker-1", "worker-2"], ["validating"]) | {"np-2": response})
    done = plugin("cleanup")
    assert ([call[2] for call in plugin.calls("label")], done.code) == (removed, code)
    assert "No node has stale" not in done.out


OBSERVES = 'ns-np|np|sys|"/sys"'
OTHER_RELEASE = 'ns-b|b|relay|"/var/lib/numaplace"'
MOVED = 'moved-np|np|relay|"/var/lib/numaplace"'


def redirection(volumes, chart="numaplace-0.5.0"):
    """Return kubectl's responses for one policy. e2e/cluster/test_cleanup.py runs the templates."""
    directories = json.dumps('{"/var/lib/kubelet/plugins_registry":"/var/lib/numaplace/plugins_registry"}')
    said = {
        "mutating": "mutatingadmissionpolicy.admissionregistration.k8s.io/ns-np-redirect",
        "redirections": f"ns-np-redirect|{chart}|np|{directories}",
        "daemonsets": "\n".join(volumes),
        "np-1": "",
    }
    return {key: (f"{text}\n", "", 0) for key, text in said.items()}


@pytest.mark.parametrize(
    ("said", "verdict"),
    [
        pytest.param(redirection(['ns-np|np|relay|"/var/lib/numaplace"']), "used", id="installed"),
        pytest.param(redirection([MOVED]), "used", id="another-namespace"),
        pytest.param(redirection([]), "unused", id="removed"),
        pytest.param(redirection(['csi|csi|root|"/var/lib/kubelet"']), "unused", id="csi-driver"),
        pytest.param(redirection([OBSERVES, OTHER_RELEASE]), "unused", id="only-another-release-relays"),
        pytest.param(redirection([OTHER_RELEASE]), "doubtful", id="renamed-or-removed"),
        pytest.param(redirection([OBSERVES, MOVED]), "doubtful", id="two-releases-of-one-name"),
        pytest.param(redirection(['ns-own||data|"/var/lib/numaplace/"']), "doubtful", id="own-manifest"),
        pytest.param(redirection([], chart="platform-1.0.0"), "doubtful", id="another-chart"),
    ],
)
def test_cleanup_deletes_only_the_charts_unused_redirections(plugin, said, verdict):
    plugin.site(ONE, said=said)
    done = plugin("cleanup")
    unused = ("ns-np-redirect",) * (verdict == "unused")
    assert (tuple(call[-1] for call in plugin.calls("delete")), done.code) == (unused, 0)
    assert ("  kubectl delete mutatingadmissionpolicy ns-np-redirect\n" in done.err) == (
        verdict == "doubtful"
    )
    plugin("doctor")
    assert plugin.objects().unused_redirections == unused


def test_cleanup_keeps_the_policies_if_it_cannot_list_daemon_sets(plugin):
    plugin.site((), said=redirection([]), refused=["list daemonsets"])
    assert "not checked" in plugin("cleanup").err
    assert not plugin.calls("delete")


@pytest.mark.parametrize("path", ["/data/device-plugins", "/var/lib/kubelet/device-plugins/numaplace"])
def test_cleanup_keeps_a_plugin_whose_directory_may_be_served(plugin, path):
    plugin.site((), plugins=[f'worker-1|gpu/plugin|/var/lib/kubelet/device-plugins|"{path}"|'])
    done = plugin("cleanup")
    assert (plugin.calls("delete"), done.code) == ([], 1)
    assert "worker-1: gpu/plugin" in done.err
    assert done.err.endswith("  kubectl numaplace restart-plugins\n")


GPU_LABEL, CPU_LABEL = "free.first.nvidia.com.numaplace.io/gpu", "free.first.numaplace.io/cpu"
ENABLED = "numaplace.io/enabled"
FORGETS = "forgets its failed GPUs"


@pytest.mark.parametrize(
    ("node", "kubelet", "resources", "label", "verdict"),
    [
        ("worker-2", "v1.34.3", "nvidia.com/gpu=0=0", GPU_LABEL, "lost"),
        ("worker-2", "v1.31.4+k3s1", "intel.com/vf=0=0", "free.first.intel.com.numaplace.io/vf", "lost"),
        # The devices may have failed.
        ("worker-2", "v1.34.3", "nvidia.com/gpu=0=8", GPU_LABEL, "nvidia"),
        ("worker-2", "v1.34.3", "intel.com/vf=0=64", CPU_LABEL, "sriov"),
        ("worker-2", "v1.34.3", "nvidia.com/gpu=0=0 nvidia.com/mig-1g.5gb=0=7", GPU_LABEL, "nvidia"),
        # The name identifies no plugin, or another one.
        ("worker-2", "v1.34.3", "nvidia.com/A100=0=0", "free.nvidia.com.numaplace.io/A100", "nvidia,sriov"),
        ("worker-2", "v1.34.3", "rdma/hca=0=0", "free.rdma.numaplace.io/hca", "sriov"),
        ("worker-2", "v1.34.3", "habana.ai/gaudi=0=0", "free.habana.ai.numaplace.io/gaudi", ""),
        ("worker-2", "v1.34.3", "amd.com/gpu=0=8 devices.kubevirt.io/kvm=0=1k", CPU_LABEL, ""),
        ("worker-2", "v1.34.3", "intel.com/vf=0=0", CPU_LABEL, "sriov"),
        ("worker-2", "v1.34.3", "a.io/x=0=8 a.io/y=0=8 nvidia.com/gpu=0=8", ENABLED, "sriov,nvidia"),
        ("worker-1", "v1.34.3", "nvidia.com/gpu=0=0", GPU_LABEL, "nvidia"),
        ("worker-2", "v1.34.3", "numaplace.io/numa=0=1k nvidia.com/gpu=8=8", GPU_LABEL, ""),
        ("worker-2", "v1.34.3", "nvidia.com/gpu=0=0 nvidia.com/mig-1g.5gb=7=7", CPU_LABEL, ""),
        ("worker-2", "v1.34.3", "nvidia.com/gpu=0=8", "zone", ""),
        ("worker-2", "v1.37.2", "nvidia.com/gpu=0=8", GPU_LABEL, ""),
    ],
)
def test_cleanup_restarts_a_plugin_only_if_a_killed_daemon_took_its_devices(
    plugin, node, kubelet, resources, label, verdict
):
    """Only worker-1 has a daemon. In doubt, ``verdict`` names the vendors of the printed command."""
    line = f"{node}|{kubelet}| cpu=8=8 hugepages-1Gi=0=0 {resources} | {label} \n"
    said = {"resources": (line, "", 0), "np-1": ("", "", 0)}
    plugin.site(ONE, said=said, plugins=[f'{node}|gpu/plugin|{KUBELET}|"{KUBELET}"|'])
    plugin("doctor")
    assert set(plugin.objects().not_handed_back) == ({f"{node}: gpu/plugin"} if verdict == "lost" else set())
    done = plugin("cleanup")
    assert ([call[-1] for call in plugin.calls("delete")], done.code) == (["plugin"] * (verdict == "lost"), 0)
    command = f"  kubectl numaplace restart-plugins {node} --vendor {verdict}"
    assert re.findall(r"To restore them:\n(.*)", done.err) == [command] * (verdict not in ("", "lost"))
    assert "nvidia" not in verdict or FORGETS in done.err


CRASHING = pod("worker-2", "np-2", ready="false")
GPUS, VFS = "nvidia.com/gpu=7=8", "intel.com/vf=8=8"


@pytest.mark.parametrize(
    ("pods", "kubelet", "resources", "label", "by_doctor", "by_cleanup"),
    [
        pytest.param((), "v1.34.3", f"{VFS} {GPUS}", GPU_LABEL, "sriov,nvidia", "sriov,nvidia", id="removed"),
        pytest.param((*ONE, CRASHING), "v1.31.4", GPUS, "zone", "nvidia", "nvidia", id="crash loop"),
        pytest.param(ONE, "v1.36.8", "intel.com/vf=0=8", CPU_LABEL, "sriov", "sriov", id="devices are gone"),
        pytest.param(ONE, "v1.36.8", VFS, CPU_LABEL, "sriov", "sriov", id="one pod is gone"),
        pytest.param((), "v1.34.3", GPUS, ENABLED, "", "nvidia", id="without fit labels"),
        pytest.param((*TWO, CRASHING), "v1.34.3", GPUS, GPU_LABEL, "", "after 0.6.0", id="one of two runs"),
        pytest.param((), "v1.37.2", f"{VFS} {GPUS}", GPU_LABEL, "", "after 0.6.0", id="new kubelet"),
        pytest.param((), "v1.37.2", VFS, CPU_LABEL, "", "", id="new kubelet with VFs"),
        pytest.param((), "v1.34.3", "amd.com/gpu=8=8", CPU_LABEL, "", "", id="never attached"),
        pytest.param((), "v1.34.3", GPUS, "zone", "", "", id="never installed"),
    ],
)
def test_plugins_with_devices_are_left_to_the_user(
    plugin, pods, kubelet, resources, label, by_doctor, by_cleanup
):
    """The last two arguments are the vendors in the printed command."""
    line = f"worker-2|{kubelet}| cpu=8=8 numaplace.io/numa=1k=1k {resources} | {label} \n"
    said = {"resources": (line, "", 0), "np-1": ("fine\n", "", 0), "np-2": ("fine\n", "", 0)}
    plugin.site(pods, said=said, plugins=[f'worker-2|gpu/plugin|{KUBELET}|"{KUBELET}"|'])
    for command, expected in {("doctor", "--all-nodes"): by_doctor, ("cleanup",): by_cleanup}.items():
        printed, vendors = plugin(*command).err, expected.replace("after 0.6.0", "nvidia")
        assert set(re.findall(r"restart-plugins worker-2 --vendor (\S+)", printed)) == set(vendors.split())
        assert ("0.6.0 has run" in printed, FORGETS in printed) == ("0.6.0" in expected, "nvidia" in vendors)
    assert not plugin.calls("delete")


def test_doctor_collects_labels_and_policies(plugin):
    plugin.site(ONE, said=labelled(["worker-1", "worker-2"], ["validating"]))
    assert plugin("doctor").err == ""
    objects = plugin.objects()
    assert (objects.labelled_nodes, objects.daemon_nodes) == ({"worker-1", "worker-2"}, {"worker-1"})
    assert objects.validating == Policies(("np-fit-labels",), ("np-fit-labels",))
    assert objects.mutating == Policies(("np-affinity",), ())


def test_doctor_finds_stale_labels_without_a_daemon(plugin):
    plugin.site((), said=labelled(["worker-1"], ()))
    assert f"stale fit labels: worker-1. To remove them:\n{REMOVE}" in plugin("doctor").err


@pytest.mark.parametrize("error", ["Error from server (Forbidden)", "Unable to connect to the server: EOF"])
def test_an_unreadable_policy_is_not_a_missing_policy(plugin: Plugin, error: str) -> None:
    plugin.site(ONE, said=labelled(["worker-1"], ["mutating"]) | {"validating": ("", error, 1)})
    assert plugin("doctor").err == ""
    assert plugin.objects().unread == {Listing.VALIDATING}
    done = plugin("cleanup")
    assert (done.code, plugin.calls("label")) == (1, [])
    assert f"the fit labels were not checked: {error}" in done.err


def test_a_server_without_mutating_policies_lacks_the_policy(plugin: Plugin) -> None:
    error = 'error: the server doesn\'t have a resource type "mutatingadmissionpolicies"'
    plugin.site(ONE, said=labelled(["worker-1"], ["validating"]) | {"mutating": ("", error, 1)})
    plugin("doctor")
    assert (plugin.objects().unserved, plugin.objects().unread) == ({Listing.MUTATING}, set())


def test_explain_without_an_event_shows_the_status_and_the_next_step(plugin: Plugin) -> None:
    as_developer(plugin, "", "list pods")
    done = plugin("explain", "train", "-n", "team")
    assert (done.code, done.out.splitlines()[-1]) == (1, "Pod was rejected: Resources cannot be allocated")
    assert "kubectl get events --namespace team --field-selector reason=NUMARejected" in done.err


@pytest.mark.parametrize(
    ("options", "refused", "said"),
    [(("-o", "json"), (), "without -f or -o"), ((), ("list events",), "list on events")],
)
def test_explain_names_what_a_developer_lacks(
    plugin: Plugin, options: tuple[str, ...], refused: tuple[str, ...], said: str
) -> None:
    as_developer(plugin, CAUSE, "list pods", *refused)
    done = plugin("explain", "train", *options)
    assert (done.code, done.out) == (1, "")
    assert said in done.err
