"""A printed command acts on the cluster that the plugin has examined, and shows no credential."""

import json
import re
from pathlib import Path

import pytest
from api_objects import daemon
from doubles.kubectl import FakeCluster
from kubectl_numaplace.console import Result

ROOT = Path(__file__).resolve().parents[2]
UPGRADE = "  helm upgrade numaplace charts/numaplace --wait \\\n    --set goal=pack"
LABEL = "  kubectl label pod -n default db-0 a=b"
CREDENTIALS = (
    "--token=secret --username=secret --password=secret --client-key=secret --user=secret --as=secret"
)


def printed(text, command="assess", *options, err=""):
    """Run the plugin with a daemon that prints the text."""
    cluster = FakeCluster(daemon("n1"))
    cluster.respond = lambda call: Result(0, text, err)
    return cluster.plugin(command, *options)


@pytest.mark.parametrize(
    ("options", "kubectl", "helm"),
    [
        (["--context", "staging"], "--context=staging", "--kube-context=staging"),
        (["--context", r"my $lab\1"], r"'--context=my $lab\1'", r"'--kube-context=my $lab\1'"),
        (
            ["--kubeconfig=/a", "--context=b"],
            "--context=b --kubeconfig=/a",
            "--kube-context=b --kubeconfig=/a",
        ),
        (["--kubeconfig=file"], f"--kubeconfig={Path.cwd()}/file", f"--kubeconfig={Path.cwd()}/file"),
        (["-s", "https://me:secret@a/b@c"], "--server=https://a/b@c", "--kube-apiserver=https://a/b@c"),
        (["--server=me:secret@a:1"], "--server=a:1", "--kube-apiserver=a:1"),
        (["--tls-server-name=a"], "--tls-server-name=a", "--kube-tls-server-name=a"),
        (["--context=a", "--cluster=b"], "--context=a --cluster=b", "--kube-context=CONTEXT"),
        (
            ["--kubeconfig=/a", "--cluster=b"],
            "--cluster=b --kubeconfig=/a",
            "--kube-context=CONTEXT --kubeconfig=/a",
        ),
        (["--proxy-url=socks5://me:secret@a:1"], "--proxy-url=socks5://a:1", "--kube-context=CONTEXT"),
    ],
)
def test_each_option_that_selects_a_cluster(options, kubectl, helm):
    done = printed(f"{UPGRADE}\n{LABEL}\n{UPGRADE}", f"assess {CREDENTIALS}", *options)
    upgrade = UPGRADE.replace("upgrade", f"upgrade {helm}")
    assert done.out == f"{upgrade}\n{LABEL.replace('kubectl', f'kubectl {kubectl}')}\n{upgrade}\n"
    notes = done.err.splitlines()
    assert len(notes) == ("CONTEXT" in helm)
    assert all("replace CONTEXT" in note and note.endswith(kubectl) for note in notes)


def test_without_such_an_option_nothing_changes():
    assert printed(UPGRADE + LABEL, f"assess {CREDENTIALS}") == Result(0, f"{UPGRADE}{LABEL}\n")


@pytest.mark.parametrize(
    "marked",
    [
        "do: kubectl numaplace@ cleanup",
        "kubectl@ label node a b=c; kubectl numaplace@ restart-plugins a (see kubectl numaplace@ doctor).",
        "see kubectl@ -n numaplace get pods -o wide",
        "a wrapped sentence: run kubectl\n    numaplace@\n    report",
        "  kubectl@ get pods -o name | xargs kubectl@ delete",
        "the node's pool: oc@ edit kubeletconfig",
        "restore it with helm upgrade@",
        "kubectl numaplace: kubectl exec has failed; kubectl could not list. See kubectl numaplace --help",
        "kubectl apply does not delete; the pod default/kubectl get and my-kubectl run; the helm command",
    ],
)
def test_commands_are_found_in_sentences(marked):
    options = {"helm upgrade@": "helm upgrade --kube-context=a", "@": " --context=a"}
    expected = re.sub("|".join(options), lambda found: options[found[0]], marked)
    text = marked.replace("@", "")
    assert printed(text, "report --context=a", err=text) == Result(0, f"{expected}\n", expected)


@pytest.mark.parametrize(
    "command",
    ["doctor", "doctor --all-nodes", "nodes", "fit gpu=1", "inspect", "config check", "explain -f README.md"],
)
def test_every_command_adds_the_options_once(command, monkeypatch):
    monkeypatch.chdir(ROOT)
    drain = "  kubectl --context=a drain n1"
    lines = printed(f"{LABEL}\n{drain}", f"{command} --context=a").out.splitlines()
    assert {"  kubectl --context=a label pod -n default db-0 a=b", drain} <= set(lines)


def test_the_plugin_s_own_messages_have_the_options():
    assert "kubectl --context=a label node NODE" in FakeCluster().plugin("inspect --context=a").err


@pytest.mark.parametrize("command", ["affinity -f README.md", "scenario", "support"])
def test_data_stays_as_it_is(command, monkeypatch):
    monkeypatch.chdir(ROOT)
    out = printed(LABEL, f"{command} --context=staging").out
    assert LABEL in out
    assert "staging" not in out


def test_json_stays_valid_and_yaml_gets_a_message():
    text = json.dumps({"advice": "run:\nkubectl numaplace cleanup"})
    done = printed(text, "doctor -o json", '--context=a"\\b')
    assert json.loads(done.out) == {"advice": "run:\nkubectl numaplace '--context=a\"\\b' cleanup"}
    done = printed(text, "doctor -o yaml --context=a")
    assert done.out == f"{text}\n"
    assert done.err.endswith("lack your options: --context=a\n")
