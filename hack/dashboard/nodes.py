"""The rows about nodes: the fleet and its problems, capacity, fragmentation, and single nodes.

There may be thousands of nodes, so all rows but the last have a line per resource, reason or code. They name
only nodes that have a problem or are among the ten worst.
"""

from hack.dashboard.panels import BLUE, GREEN, RED, UNKNOWN, YELLOW, Panel, Row
from hack.dashboard.queries import (
    DOWN,
    FELL_BACK,
    FIT,
    FITS,
    FRAGMENTED,
    NEEDS_SEVERAL,
    NO_DEVICES,
    NOT_ATTACHED,
    NOT_REGISTERED,
    OURS,
    REGISTERED,
    RESTARTED,
    STALE,
    STALE_SECONDS,
    UNHEALTHY,
    UNHEALTHY_DEVICES,
    WATCH_DOWN,
    WITHOUT_STATE,
    amount,
    by_node,
    free,
    how_many,
    share_allocated,
)

BAD_FROM_ONE = ((None, GREEN), (1, RED))
ODD_FROM_ONE = ((None, GREEN), (1, YELLOW))
NODE = {"node": "Node"}
SIZES = (1, 2, 4, 8)
"""Of requests; bars are in the order of their queries."""


def _stat(title: str, description: str, query: str, steps: tuple[tuple[float | None, str], ...]) -> Panel:
    return Panel(
        "stat",
        title,
        description,
        {title: query},
        width=4,
        height=4,
        steps=steps,
        decimals=0,
        empty=UNKNOWN,
    )


FLEET = Row(
    "Fleet",
    (
        _stat(
            "Daemons",
            "Scraped daemons, one per node.",
            how_many(by_node("numaplace_build_info")),
            ((None, BLUE),),
        ),
        _stat(
            "Not registered",
            "Nodes where a resource is not registered with the kubelet. Pods that request it stay pending.",
            how_many(NOT_REGISTERED),
            BAD_FROM_ONE,
        ),
        _stat(
            "State missing or stale",
            f"Nodes whose allocation state is older than {STALE_SECONDS} s, or has never been read.",
            how_many(f"({STALE}) or ({WITHOUT_STATE})"),
            BAD_FROM_ONE,
        ),
        _stat(
            "Unhealthy devices",
            "Devices that are reported as unhealthy. The kubelet does not allocate them. Daemons that only "
            "observe do not see them.",
            f"sum({UNHEALTHY_DEVICES})",
            ODD_FROM_ONE,
        ),
        _stat(
            "Fallbacks, last hour",
            "Responses based on incomplete state, or sent without a decision. The Decisions row shows the "
            "reasons.",
            f"sum({FELL_BACK}) or vector(0)",
            ODD_FROM_ONE,
        ),
        _stat(
            "Fragmented for $size",
            "Nodes where that many devices of a resource are free, but not on one NUMA node, although a "
            "NUMA node is large enough.",
            how_many(f"max by (node) ({FRAGMENTED})"),
            ODD_FROM_ONE,
        ),
        Panel(
            "table",
            "Nodes that need attention",
            "Nodes with a problem now or in the last hour; empty otherwise. The daemon's log has details.",
            {
                "Daemon down": f"({DOWN}) + 1",
                "Resources not registered": f"count by (node) ({REGISTERED} == 0)",
                "Plugins not attached": NOT_ATTACHED,
                "State age (s)": STALE,
                "State never read": WITHOUT_STATE,
                "Unhealthy devices": UNHEALTHY,
                "Resources without devices": NO_DEVICES,
                "Fallbacks (1 h)": FELL_BACK,
                "Restarted tasks (1 h)": RESTARTED,
                "Pod watch down": f"({WATCH_DOWN}) + 1",
            },
            width=16,
            height=6,
            empty="none",
            columns=NODE,
            decimals=0,
        ),
        Panel(
            "timeseries",
            "Daemons by version",
            "A drop means that a node was removed or a daemon is not scraped. During an upgrade, one "
            "version replaces another.",
            {"{{version}}": f"count by (version) ({by_node('numaplace_build_info', 'version')})"},
            height=6,
            stacked=True,
            decimals=0,
        ),
    ),
)


CAPACITY = Row(
    "Capacity",
    (
        Panel(
            "timeseries",
            "Allocated",
            "Share of the allocatable amounts that is allocated to pods: devices, exclusive CPUs, memory of "
            "the Static memory manager.",
            {"{{resource}}": share_allocated("resource")},
            "percentunit",
        ),
        Panel(
            "bargauge",
            "Allocated by NUMA node",
            "The current allocated share by NUMA node, over all nodes. With most-allocated, low ids fill "
            "first; with least-allocated, all are about equal.",
            {"{{resource}} NUMA {{numa_node}}": share_allocated("resource", "numa_node")},
            "percentunit",
            steps=((None, GREEN), (0.8, YELLOW), (0.95, RED)),
        ),
        Panel(
            "timeseries",
            "Free devices",
            "Healthy devices that are not allocated.",
            {"{{resource}}": free("resource")},
            decimals=0,
        ),
    ),
)


FRAGMENTATION = Row(
    "Fragmentation: does a request of $size fit one NUMA node?",
    (
        Panel(
            "timeseries",
            "Nodes by fit for a request of $size",
            "Nodes where that many devices fit on one NUMA node, fit only across several (a split, or a "
            "rejection by the Topology Manager), are free but more than any NUMA node has, or are not free.",
            {
                "{{resource}}: one NUMA node": f"count by (resource) ({FITS})",
                "{{resource}}: only split": f"count by (resource) ({FRAGMENTED})",
                "{{resource}}: needs several NUMA nodes": f"count by (resource) ({NEEDS_SEVERAL})",
                "{{resource}}: too few": f"count by (resource) ({free('node', 'resource')} < $size)",
            },
            decimals=0,
        ),
        Panel(
            "bargauge",
            "Nodes with a fit on one NUMA node, by request size",
            "The number of nodes where a request of 1, 2, 4 or 8 devices fits one NUMA node.",
            {f"{size} {{{{resource}}}}": f"sum by (resource) ({FIT} >= bool {size})" for size in SIZES},
            decimals=0,
            steps=((None, BLUE),),
        ),
        Panel(
            "table",
            "Fragmented nodes",
            "Up to 20 nodes where $size devices are free, but not on one NUMA node, most free devices first.",
            {
                "Free": f"topk(20, {FRAGMENTED})",
                "Fit one NUMA node": f"{FIT} and on (node, resource) topk(20, {FRAGMENTED})",
            },
            empty="none",
            columns={**NODE, "resource": "Resource"},
            decimals=0,
        ),
    ),
)


ONE_NODE = Row(
    "Single nodes: select a few in `node` before you open this row",
    (
        Panel(
            "bargauge",
            "Free devices by NUMA node",
            "The current state that the strategy uses, without the devices of pods under admission.",
            {"{{node}} NUMA {{numa_node}} {{resource}}": free("node", "numa_node", "resource")},
            width=12,
            height=10,
            decimals=0,
            steps=((None, RED), (1, YELLOW), (2, GREEN)),
        ),
        Panel(
            "timeseries",
            "Scores (KEP-6007)",
            "Percent allocated, at least 1; 0 without capacity. most-allocated takes the highest, "
            "least-allocated the "
            "lowest.",
            {
                "{{node}} NUMA {{numa_node}} {{resource}}": by_node(
                    "numaplace_score", "numa_node", "resource", where=OURS
                )
            },
            "percent",
            width=12,
            height=10,
            maximum=100,
        ),
        Panel(
            "table",
            "Allocation state",
            "Devices, exclusive CPUs, and bytes of memory and hugepages.",
            {
                "Allocatable": amount("allocatable", where=OURS),
                "Allocated": amount("allocated", where=OURS),
                "Score": by_node("numaplace_score", "resource", "numa_node", where=OURS),
            },
            width=12,
            height=10,
            columns={**NODE, "numa_node": "NUMA node", "resource": "Resource"},
            decimals=0,
        ),
        Panel(
            "timeseries",
            "Containers by NUMA node",
            "Containers that hold devices, exclusive CPUs or memory of the NUMA node (KEP-6007).",
            {"{{node}} NUMA {{numa_node}}": by_node("numaplace_numa_container_count", "numa_node")},
            width=12,
            height=10,
            decimals=0,
        ),
    ),
)
