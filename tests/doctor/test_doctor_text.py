"""What people read, and that the documents know every check."""

from pathlib import Path

import pytest
from numaplace.cli.health.doctor_output import WIDTH, as_document, as_text
from numaplace.doctor.checks.table import CHECKS
from numaplace.doctor.findings import Finding, Level, itemized

DOCUMENT = Path(__file__).resolve().parents[2] / "docs/internals/commands.md"
FINDINGS = (
    Finding(Level.OK, "numa-nodes-found", "two nodes", "read somewhere", check="numa"),
    Finding(
        Level.WARNING,
        "devices-on-one-numa-node",
        "all on one",
        "NUMA 0: 4",
        "move a card " * 20,
        check="numa",
    ),
    Finding(Level.PROBLEM, "socket-missing", "no socket", "looked", "start it", check="registration"),
    Finding(Level.UNKNOWN, "inotify-limits-unknown", "not seen", "denied", check="limits"),
)


def test_text_for_people() -> None:
    text = as_text(FINDINGS, verbose=True)
    lines = text.splitlines()
    assert lines[:4] == [
        "numa",
        "  ok       two nodes",
        "  warning  all on one [devices-on-one-numa-node]",
        "           seen: NUMA 0: 4",
    ]
    assert max(map(len, lines)) <= WIDTH
    assert "  problem  no socket [socket-missing]" in lines
    assert "read somewhere" not in text
    assert lines[-1] == "1 problem, 1 warning, 1 unknown, 1 ok: action needed"
    assert as_text(FINDINGS[:2]).endswith("1 warning, 1 ok: see the advice above")
    assert "\x1b" not in text


def test_a_healthy_node_takes_a_few_lines() -> None:
    healthy = [Finding(Level.OK, "fine", "all is well", check=check) for check in CHECKS for _ in range(2)]
    text = as_text(healthy)
    assert len(text.splitlines()) <= 4
    assert all(check in text for check in CHECKS)
    assert text.endswith(f"(details: --verbose)\n\n{len(healthy)} ok: no problem found")


def test_an_ok_is_not_shown_and_a_check_with_a_warning_has_not_passed() -> None:
    text = as_text((*FINDINGS, Finding(Level.OK, "fine", "runs", check="daemon")))
    assert "two nodes" not in text
    assert "\npassed: daemon (details: --verbose)\n" in text


def test_several_containers_are_a_list() -> None:
    detail = itemized([f"a/db, container long {'word ' * 16}end", "a/web; it runs", "a/c", "a/d"], most=2)
    lines = as_text([Finding(Level.WARNING, "some-code", "odd: 4", detail, check="nri")]).splitlines()
    assert [line.removeprefix(" " * 11) for line in lines[2:7]] == [
        "seen:",
        f"  - a/db, container long {'word ' * 14}word",
        "    word end",
        "  - a/web; it runs",
        "  - and 2 more",
    ]


def test_colour_changes_nothing_but_colour() -> None:
    coloured = as_text(FINDINGS, colour=True)
    assert "\x1b[31mproblem\x1b[0m" in coloured
    for code in ("\x1b[0m", "\x1b[1m", "\x1b[31m", "\x1b[32m", "\x1b[33m", "\x1b[36m"):
        coloured = coloured.replace(code, "")
    assert coloured == as_text(FINDINGS)


def test_json_holds_everything() -> None:
    shown = as_document(FINDINGS)
    assert shown["ok"] is False
    assert shown["findings"][2] == {
        "check": "registration",
        "level": "problem",
        "code": "socket-missing",
        "summary": "no socket",
        "detail": "looked",
        "advice": "start it",
    }
    assert as_document((FINDINGS[1], FINDINGS[3]))["ok"] is True


@pytest.mark.parametrize("check", CHECKS)
def test_every_check_is_documented(check: str) -> None:
    assert f"| `{check}` |" in DOCUMENT.read_text()


@pytest.mark.parametrize(
    ("advice", "keys"),
    [
        ("set nri.mode: off, or add it to relay.exclude.", "nri.mode, relay.exclude"),
        ("remove its entry from resources", "resources"),
        ("name its socket: resources: [{name: a/b, relay: {socket: NAME}}]", "resources"),
        ("raise deadline, or raise resources.requests.cpu", "deadline"),
        ("set `steering: {mode: auto}`", "steering"),
        ("set closeness to off, or use followCPUs", "closeness, followCPUs"),
        ("set the kubelet's topologyManagerPolicy: none, and nri.mode: exclusive", "nri.mode"),
        ("set the chart's gate.marker, or the chart's relay.vendors with relay.redirect", ""),
        ("the strategy needs free resources (docs/nri.md); see the relay's log", ""),
    ],
)
def test_the_advice_says_which_keys_helm_needs_under_config(advice: str, keys: str) -> None:
    text = as_text([Finding(Level.WARNING, "some-code", "nri.socket is odd", "", advice, check="nri")])
    said = [line for line in text.splitlines() if "Helm values" in line]
    assert said == ([f"In Helm values, these keys belong under config: {keys}"] if keys else [])
