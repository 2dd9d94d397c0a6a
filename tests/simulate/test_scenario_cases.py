"""Public reports and the KEP's worked examples as scenarios, with their outcomes."""

import json

import pytest
from numaplace.simulate.simulator.document import run_document
from numaplace.simulate.simulator.run import simulate
from scenario_cases import parse, stated, variants


@pytest.mark.parametrize(("document", "expect"), list(variants()))
def test_case(document, expect):
    run = run_document(simulate(parse(document)))
    steps = {step["pod"]: step for step in run["steps"] if "pod" in step}
    node = document["node"]
    assert {pod: stated(steps[pod], expected, node=node) for pod, expected in expect.items()} == expect


@pytest.mark.parametrize("case", ["koordinator#2646 packed", "sriov-network-device-plugin#574 policy none"])
def test_pairs_do_not_depend_on_the_order_of_the_kubelets_calls(case):
    (document,) = (one.values[0] for one in variants() if one.id == case)
    # The simulated kubelet asks for resources in the order of their names.
    gpus_first = json.loads(json.dumps(document).replace("nvidia.com/gpu", "amd.com/gpu"))

    def pairs(scenario):
        containers = [
            one for step in run_document(simulate(parse(scenario)))["steps"] for one in step["containers"]
        ]
        return [one["pairs"] for one in containers]

    assert pairs(gpus_first) == pairs(document)
    assert {pair["level"] for one in pairs(document) for pair in one} == {"PIX"}
