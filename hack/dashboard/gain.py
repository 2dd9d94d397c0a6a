"""The first row: near NICs, empty nodes and split containers, as ``numaplace.core.state.figures`` has them.

An unknown figure has no series. So no query here falls back to ``vector(0)``, except for counting daemons.
"""

from hack.dashboard.panels import UNKNOWN, Panel, Row
from hack.dashboard.queries import GPUS, HERE, NOT_ATTACHED, OURS, SPLIT_SHARE, amount, by_node, how_many


def _gpus_by_node(links: str) -> str:
    where = f'{HERE},link=~"{links}"'
    return f"sum by (node) ({by_node('numaplace_gpus_with_nics', 'link', where=where)})"


# A node with a flat PCI bus can tell only some of its far NICs, and no near one, so it is left out.
FLAT = f"({_gpus_by_node('unknown')} > 0)"
WITH_NICS = _gpus_by_node(".+")
NEAR = f"sum({_gpus_by_node('near|shared')} unless {FLAT})"
# If all its GPUs have far NICs, such a node looks like any other. That alone must not make the share 0.
NEAR_SHARE = f"({NEAR} unless ({NEAR} == 0 and sum({FLAT}))) / (sum({WITH_NICS} unless {FLAT}) > 0)"
UNKNOWN_SHARE = f"sum({WITH_NICS} and {FLAT}) / sum({WITH_NICS})"

# The metrics are by NUMA node, so both sums are 0 if the GPUs have none.
HEALTHY = f"sum by (node) ({amount('allocatable', where=GPUS)})"
USED = f"(sum by (node) ({amount('allocated', where=GPUS)}) and {HEALTHY} > 0)"

ACTING = f"({by_node('numaplace_registered')} == 1 or {by_node('numaplace_nri_connected')} == 1)"
IMBALANCE = by_node("numaplace_imbalance_ratio", "resource", where=OURS)

GAIN = Row(
    "Gain: before and after numaplace places pods",
    (
        Panel(
            "timeseries",
            "GPUs with a near NIC",
            "Share of the GPUs with NICs for which the machine has no nearer NIC. It leaves out nodes with a "
            "flat PCI bus (unknown), and devices without a PCI path.",
            {"near": NEAR_SHARE, "unknown": UNKNOWN_SHARE},
            "percentunit",
            width=6,
            empty="unknown, or no pod has GPUs and NICs",
        ),
        Panel(
            "timeseries",
            "Empty GPU nodes",
            "Nodes on which no GPU is in use, including drained nodes. A node is unknown if it has no "
            "healthy GPU with a NUMA node. GPUs are recognized by their resource's name.",
            {
                "empty": f"sum({USED} == bool 0)",
                "in use": f"sum({USED} > bool 0)",
                "unknown": f"count({HEALTHY} == 0)",
            },
            width=6,
            decimals=0,
            empty=UNKNOWN,
        ),
        Panel(
            "timeseries",
            "Free GPUs on nodes in use",
            "A pod that needs a whole node cannot use these GPUs. Packing lowers their number. Each time "
            "slice or MIG instance counts as a GPU.",
            {"free": f"sum(({HEALTHY} - {USED}) * ({USED} > bool 0))"},
            width=6,
            decimals=0,
            empty=UNKNOWN,
        ),
        Panel(
            "timeseries",
            "Split containers",
            "Share of the running containers that are on more NUMA nodes than they need. Running pods do "
            "not move, so the share falls as pods are replaced.",
            {"split": SPLIT_SHARE},
            "percentunit",
            width=6,
            zoomed=True,
            empty=UNKNOWN,
        ),
        Panel(
            "timeseries",
            "Nodes by mode",
            "A daemon places pods once it serves a resource or is connected to the container runtime, unless "
            "it cannot attach to a device plugin. The figures above cover all modes.",
            {
                "observing": how_many(
                    f"{by_node('numaplace_build_info')} unless {ACTING} unless {NOT_ATTACHED}"
                ),
                "placing": how_many(f"{ACTING} unless {NOT_ATTACHED}"),
                "not attached": how_many(NOT_ATTACHED),
            },
            width=12,
            stacked=True,
            decimals=0,
        ),
        Panel(
            "timeseries",
            "Imbalance",
            "Used share of a node's fullest NUMA node minus that of its emptiest, as a mean over the nodes "
            "that use the resource. Spreading lowers it; packing raises it on purpose.",
            {"{{resource}}": f"avg by (resource) ({IMBALANCE})"},
            "percentunit",
            width=12,
            zoomed=True,
        ),
    ),
)
