"""The plugin's command line, help and completion."""

import pytest
from api_objects import (
    RELAY,
    daemon,
    device_plugin,
)
from doubles.kubectl import FakeCluster
from kubectl_numaplace.arguments import parse
from kubectl_numaplace.main import HANDLERS
from kubectl_numaplace.usage import COMMANDS


@pytest.mark.parametrize(
    ("command", "text"),
    [
        ("cleanup n1", "cleanup takes no node"),
        ("cleanup --dry-run=client", "has no options of its own"),
        ("restart-plugins --dry-run=client", "has no option --dry-run"),
        ("restart-plugins --all-nodes", "neither --all-nodes"),
        ("restart-plugins --vendor nvidia", "--vendor needs a node"),
        ("restart-plugins n1 --vendor nvidia,nvida", '"nvida": must be nvidia, amd, intel or sriov'),
        ("run", "unknown command: run"),
        ("config set", "config has one subcommand: check"),
        ("doctor --node", "--node needs a value"),
        ("doctor --namespace=", "--namespace needs a value"),
        ("doctor n1 --all-nodes", "either a node or --all-nodes"),
        ("doctor -w", "doctor cannot be watched"),
        ("doctor --vendor amd", "doctor has no --vendor"),
        ("nodes -o wide", '"wide": must be table, json or yaml'),
        ("fit", "fit needs a request"),
        ("inspect", "several nodes have a daemon: n1 n2. Name one, or use --all-nodes"),
        ("inspect --watch=soon", 'invalid interval "soon"'),
        ("scenario --all-nodes", "exactly one node"),
        ("kubelet-config --all-nodes", "exactly one node"),
        ("kubelet-config -o json", "no --output"),
        ("support -o json", "no options of its own"),
        ("logs --all-nodes -f", "cannot follow several nodes"),
        ("logs -pf n1 n2", "cannot follow several nodes"),
        ("logs -A --follow=true", "cannot follow several nodes"),
        ("logs --tail", "--tail needs a value"),
        ("explain", "either a pod or -f FILE"),
        ("explain train -f x", "either a pod or -f FILE"),
        ("explain -f a -f b", "only one file"),
        ("explain -f /nonexistent", "/nonexistent: No such file"),
        ("affinity -f /dev/null", "is empty"),
        ("affinity", "needs -f FILE"),
    ],
)
def test_bad_usage_runs_nothing(command, text):
    cluster = FakeCluster(daemon("n1"), daemon("n2"), device_plugin("n3", path=RELAY))
    done = cluster.plugin(command)
    assert (done.code, done.out, cluster.execs, cluster.deleted) == (2, "", [], [])
    assert text in done.err


@pytest.mark.parametrize(
    "name", ["../x", "nodes/n2", 'a"b', "--help", "a,b=c", "a\n", "N1", "a..b", "a.-b", "n" * 254]
)
def test_an_invalid_node_name_is_rejected(name):
    done = FakeCluster().plugin("inspect", f"--node={name}")
    assert (done.code, "invalid node name" in done.err) == (2, True)


@pytest.mark.parametrize(
    "words",
    [
        "config check --on-node",
        "inspect -w",
        "inspect -w5",
        "inspect -w 0.5",
        "logs -pf",
        "logs --tail -1",
        "logs --prefix=false",
        "inspect --insecure-skip-tls-verify",
    ],
)
def test_an_option_does_not_consume_a_node(words):
    names = ["10.0.0.1", "n" * 253]
    assert parse([*words.split(), *names, "node/10.0.0.1"], {}).nodes == names


@pytest.mark.parametrize("command", HANDLERS)
def test_each_command_has_help(command):
    done = FakeCluster().plugin(command, "-h")
    assert (done.code, done.err) == (0, "")
    assert done.out.startswith(f"Usage: kubectl numaplace {command} ")
    assert f"\n  {command}" in FakeCluster().plugin("").out
    assert set(COMMANDS) == set(HANDLERS)


@pytest.mark.parametrize(
    ("words", "offered"),
    [
        ([""], list(COMMANDS)),
        (["inspect", "n"], ["n1", "n2"]),
        (["config", ""], ["check"]),
        (["doctor", "--node", ""], ["n1", "n2"]),
        (["doctor", "-o", ""], ["table", "json", "yaml"]),
    ],
)
def test_completion(words, offered):
    done = FakeCluster(daemon("n2"), daemon("n1")).plugin("__complete", *words)
    assert (done.code, done.out.split()) == (0, [*offered, ":4"])
