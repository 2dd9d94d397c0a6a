"""Pods that are wider than a NUMA node, behind the gate and under KEP-6007."""

import random
from collections import Counter
from collections.abc import Mapping

import pytest
from cluster.gated import MARKER, POLICY, GatedCluster, setting
from cluster.kep_history import History
from harness.hardware import VF
from harness.pods import unique

WIDE = int(setting("WIDE", "30"))

pytestmark = pytest.mark.timeout(600 + 10 * WIDE)


def _pod(cpus: int, gib: int = 1, devices: Mapping[str, int] | None = None) -> dict[str, str | int]:
    return {"cpu": cpus, "memory": f"{gib}Gi", **(devices or {MARKER: 1})}


@pytest.mark.skipif(
    POLICY == "single-numa-node", reason="set NUMAPLACE_E2E_GATE_POLICY: this one rejects them"
)
def test_the_share_of_wider_pods(gated: GatedCluster) -> None:
    """Each wide pod comes to a few small ones and leaves again. It may differ from the KEP, but not fail."""
    chance, history = random.Random(1), History(gated)
    counts: Counter[str] = Counter()
    for number in range(WIDE):
        if number % 3 == 0:
            history.restart()
            for _ in range(chance.randint(1, 3)):
                small = chance.choice(({}, _pod(chance.randint(1, 4)))) | {VF: chance.randint(1, 3)}
                history.create({unique("small"): small})
        kind, limits = (
            ("VFs", {VF: chance.randint(9, 12)}),
            ("VFs, CPUs and memory", _pod(chance.randint(17, 20), 9, {VF: chance.randint(9, 12)})),
            ("CPUs and memory", _pod(chance.randint(17, 20), 9)),
        )[number % 3]
        name, steered = unique("wide"), gated.metric("bindings_total")["steered"]
        landed, expected = (one[name] for one in history.create({name: limits}))
        assert landed or not expected, (limits, expected, history.report())
        counts[
            f"{kind}: {'as the KEP' if landed == expected else 'elsewhere'}{'' if landed else ', rejected'}"
        ] += 1
        counts["steered"] += gated.metric("bindings_total")["steered"] - steered
        history.delete([name])
    print(*sorted(counts.items()), history.report(), sep="\n")
    assert counts["VFs: as the KEP"] > counts["VFs: elsewhere"]
