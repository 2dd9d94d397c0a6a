"""With ``nri.mode: exclusive``, the chart, ``config check``, scenarios and ``assess`` fill in the same."""

import json

import pytest
import yaml
from chart_tools import load, render
from docs.stories_page import NRI_VALUES, nri_config
from numaplace.config.load import load_each_config
from numaplace.config.placement import placement_settings
from numaplace.core.model.names import Strategy
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.scenario.records import Enforcement
from numaplace.simulate.simulator.comparison import Setting, with_setting

IMAGE = {"image": {"repository": "example.com/numaplace"}}
NODE = {"numaNodes": [{"id": n, "cpus": f"{8 * n}-{8 * n + 7}", "memory": "8Gi"} for n in (0, 1)]}
EXCLUSIVE = {"mode": "exclusive"}
FILLED = ("prefer", "pod")
UNFILLED = (False, "container")


def summary(settings):
    return "prefer" if settings.unbound_memory else settings.pin_memory, settings.scope.value


def of_chart(values, folder):
    """Return the settings of each entry of ``nodeConfigs``, and then the common ones."""
    loaded = [load(one, folder) for one in render(IMAGE | values, folder).configs().values()]
    assert [one.warnings for one in loaded] == [()] * len(loaded)
    return [summary(placement_settings(one.config)) for one in loaded]


def of_config_check(values, folder):
    (folder / "checked.yaml").write_text(yaml.safe_dump(IMAGE | values))
    common, *entries = load_each_config(folder / "checked.yaml", on_node=False).values()
    return [summary(placement_settings(one.config)) for one in (*entries, common)]


def scenario(placement):
    return parse_scenario(json.dumps({"node": NODE, "placement": placement, "steps": []}), source="scenario")


@pytest.mark.parametrize(
    ("goal", "nri", "placement", "expected"),
    [
        ("spread", EXCLUSIVE, {}, FILLED),
        ("pack", EXCLUSIVE | {"memory": None}, {"policy": "best-effort", "scope": None}, FILLED),
        ("spread", EXCLUSIVE | {"memory": False}, {}, (False, "pod")),
        ("spread", EXCLUSIVE | {"memory": True}, {"scope": "container"}, (True, "container")),
        ("spread", EXCLUSIVE, {"policy": "restricted"}, ("prefer", "container")),
        ("pack", EXCLUSIVE, {"policy": "single-numa-node"}, ("prefer", "container")),
        ("pack", EXCLUSIVE, {"policy": "single-numa-node", "scope": "pod"}, FILLED),
        ("spread", {"mode": "follow"}, {}, UNFILLED),
        ("observe", EXCLUSIVE, {}, UNFILLED),
        ("", EXCLUSIVE, {}, UNFILLED),
    ],
    ids=str,
)
def test_all_agree(goal, nri, placement, expected, tmp_path):
    values = {"goal": goal, "config": {"nri": nri} | ({"placement": placement} if placement else {})}
    assert of_chart(values, tmp_path) == of_config_check(values, tmp_path) == [expected]
    assert summary(scenario({"goal": goal, "nri": nri, **placement}).placement) == expected
    if nri["mode"] == "exclusive" and goal in ("pack", "spread"):
        # assess and --compare replay a node under the goal that they advise, before it has one.
        for mode in ("off", "exclusive"):
            before = scenario({"nri": nri | {"mode": mode}, **placement})
            advised = with_setting(before, Setting(Enforcement.NRI, Strategy.LEAST_ALLOCATED))
            assert summary(advised.placement) == expected


def test_each_entry_of_node_configs_is_filled_in_alone(tmp_path):
    own = {
        "a": {},
        "b": {"nri": {"mode": "follow"}},
        "c": {"placement": {"policy": "restricted"}},
        "d": {"nri": {"memory": False}},
    }
    entries = [{"name": name, "nodeLabel": {"pool": name}, "config": one} for name, one in own.items()]
    values = NRI_VALUES | {"nodeConfigs": entries}
    expected = [FILLED, UNFILLED, ("prefer", "container"), (False, "pod"), FILLED]
    assert of_chart(values, tmp_path) == of_config_check(values, tmp_path) == expected

    values = {"goal": "spread", "nodeConfigs": [entries[0] | {"config": {"nri": EXCLUSIVE}}]}
    assert of_chart(values, tmp_path) == of_config_check(values, tmp_path) == [FILLED, UNFILLED]


def test_the_suites_without_a_chart_have_the_pages_settings(tmp_path):
    config = yaml.safe_load(render(IMAGE | NRI_VALUES, tmp_path).one("ConfigMap")["data"]["config.yaml"])
    assert nri_config().items() <= config.items()
