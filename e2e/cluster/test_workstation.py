"""The kubectl plugin with the real kubectl on a terminal: Ctrl-C, kuberc, and logins that prompt."""

import re
import signal

import pytest
import pytest_asyncio
from cluster.small_api import small_api
from cluster.workstation import CTRL_C, Workstation
from kubectl_plugin.api_objects import GPU_LABEL, daemon, device_plugin, node, pod, redirection
from waiting import until

pytestmark = pytest.mark.asyncio

NODES = ("n1", "n2", "n3")
OBJECTS = (
    *(make(name) for name in NODES for make in (node, daemon, device_plugin)),
    node("left", labels=[GPU_LABEL]),
    pod("job", "n1"),
    redirection(),
)
RESTART = "kubectl numaplace restart-plugins n1 --vendor nvidia"
UNUSUAL_DEFAULTS = {
    "auth can-i": "quiet=true all-namespaces=true",
    "create": "output=yaml edit=true recursive=true",
    "delete": "all-namespaces=true force=true wait=false",
    "exec": "stdin=true tty=true",
    "get": "output=wide no-headers=true show-labels=true label-columns=zone sort-by=.status.startTime "
    "all-namespaces=true selector=team=a field-selector=metadata.name=a ignore-not-found=true "
    "watch=true output-watch-events=true",
    "logs": "all-containers=true follow=true",
    "patch": "output=yaml local=true",
    "version": "output=yaml client=true",
}
ASKS_ON_STDERR = 'printf "Password: " >&2; read -r word; [ "$word" = right ]'


@pytest_asyncio.fixture
async def api(tmp_path):
    async with small_api(OBJECTS, tmp_path) as running:
        yield running


@pytest.fixture
def user(api, tmp_path):
    return Workstation(tmp_path, api.url)


async def test_ctrl_c_ends_a_loop_over_nodes(api, user):
    api.finishes_deletions.clear()
    loop = f"for n in {' '.join(NODES)}; do kubectl numaplace restart-plugins $n --vendor nvidia; done"
    async with user.terminal(loop) as terminal:
        await until(lambda: api.deleted)
        terminal.type(CTRL_C)
        await until(lambda: "^C" in terminal.text)
        api.finishes_deletions.set()
        assert (await terminal.exit_code(), api.deleted) == (-signal.SIGINT, ["nvidia-n1"])
    assert "Traceback" not in terminal.text


@pytest.mark.parametrize(
    ("words", "may_exec", "expected"),
    [
        ("support n1", True, "output of doctor"),
        ("explain job -n team", False, "No Event of numaplace"),
        ("cleanup", True, "node/left "),
        ("restart-plugins n1 --vendor nvidia", True, '"nvidia-n1" deleted'),
    ],
)
async def test_defaults_in_kuberc_change_neither_output_nor_requests(api, user, words, may_exec, expected):
    gate = {"metadata": {"name": "np"}, "webhooks": [{"name": "gate.numaplace.io", "clientConfig": {}}]}

    async def observe():
        api.objects = [*OBJECTS, gate | {"kind": "ValidatingWebhookConfiguration"}]
        api.requests, api.may_exec = [], may_exec
        code, text = await user.run(f"kubectl numaplace {words}")
        return code, re.sub(r"\S+ \S+ UTC", "TIME", text), sorted(api.requests)

    plain = await observe()
    assert expected in plain[1]
    user.set_kuberc(UNUSUAL_DEFAULTS)
    assert await observe() == plain


async def test_a_log_keeps_the_users_defaults_and_can_be_followed(api, user):
    user.set_kuberc({"logs": "timestamps=true"})
    assert await user.run("kubectl numaplace logs n1 -f") == (0, "a line of the log\n")
    assert api.requests[-1][2] == "container=numaplace&follow=true&timestamps=true"


@pytest.mark.parametrize(("answer", "code", "deleted"), [("y", 0, ["nvidia-n1"]), ("n", 1, [])])
async def test_a_deletion_asks_if_kuberc_says_so(api, user, answer, code, deleted):
    user.set_kuberc({"delete": "interactive=true"})
    async with user.terminal(RESTART) as terminal:
        await terminal.answer("(y/N)", answer)
        assert (await terminal.exit_code(), api.deleted) == (code, deleted)


@pytest.mark.parametrize("default", ["interactive=true", "dry-run=server"])
async def test_a_script_learns_that_kuberc_has_prevented_a_restart(api, user, default):
    user.set_kuberc({"delete": default})
    code, text = await user.run(f"{RESTART} </dev/null")
    assert (code, "has not restarted" in text, api.deleted) == (1, True, [])


@pytest.mark.parametrize(
    ("words", "script", "mode", "expected"),
    [
        ("inspect n1", ASKS_ON_STDERR, "Always", "output of inspect"),
        ("logs n1", ASKS_ON_STDERR, "IfAvailable", "a line of the log"),
        ("report", f"({ASKS_ON_STDERR}) </dev/tty 2>/dev/tty", "Never", "output of report"),
    ],
    ids=["inspect", "logs", "report"],
)
async def test_a_login_can_prompt_at_each_call(user, words, script, mode, expected):
    user.set_login(script, interactive_mode=mode)
    async with user.terminal(f"kubectl numaplace {words}") as terminal:
        await terminal.answer("Password: ", "right")
        assert (await terminal.exit_code(), expected in terminal.text) == (0, True)


async def test_a_login_that_needs_the_input_of_a_command_does_not_blame_the_nodes(user):
    user.set_login("true", interactive_mode="Always")
    code, text = await user.run("kubectl numaplace report")
    assert (code, text.count("could not log in"), "cannot be reached" in text) == (1, 1, False)


async def test_a_loop_keeps_the_nodes_that_it_reads_from_a_pipe(user):
    user.set_kuberc({"exec": "stdin=true"})
    loop = "printf 'n1\\nn2\\n' | while read -r n; do kubectl numaplace inspect $n; done"
    assert await user.run(loop) == (0, "output of inspect\n" * 2)
