"""Generated scenarios, and the check that nothing is allocated twice."""

from collections import Counter

from hypothesis import strategies as st
from numaplace.config.yamlfile.names import parse_cpu_list

RESOURCES = ("example.com/gpu", "example.com/vf")
STATIC_MANAGERS = {
    "cpuManagerPolicy": "static",
    "memoryManagerPolicy": "Static",
    "reservedSystemCPUs": "0",
    "reservedMemory": [{"numaNode": 0, "limits": {"memory": "1Gi"}}],
}


@st.composite
def containers(draw, name):
    amounts = {
        "cpu": draw(st.sampled_from([1, 1, 2, 3, 5, "500m"])),
        "memory": f"{draw(st.integers(1, 9))}Gi",
    }
    for resource in RESOURCES:
        if draw(st.booleans()):
            amounts[resource] = draw(st.integers(1, 3))
    return {"name": name, **amounts}


@st.composite
def pods(draw, name):
    pod = {"name": name, "containers": [draw(containers(f"c{n}")) for n in range(draw(st.integers(1, 2)))]}
    if draw(st.booleans()):
        init = draw(containers("i"))
        if draw(st.booleans()):
            init["restartPolicy"] = "Always"
        pod["initContainers"] = [init]
    return pod


@st.composite
def scenarios(draw):
    nodes = draw(st.integers(1, 3))
    steps, live = [], []
    for number in range(draw(st.integers(1, 8))):
        if live and draw(st.integers(0, 3)) == 0:
            steps.append({"delete": live.pop(draw(st.integers(0, len(live) - 1)))})
        else:
            live.append(f"p{number}")
            steps.append({"create": draw(pods(live[-1]))})
    return {
        "node": {
            "numaNodes": [
                {"id": 2 * n, "cpus": f"{n * 6}-{n * 6 + 5}", "memory": "9Gi"} for n in range(nodes)
            ],
            "devices": [
                {"resource": resource, "numa": draw(st.sampled_from([2 * n, 2 * n, None])), "count": 2}
                for resource in RESOURCES
                for n in range(nodes)
            ],
        },
        "kubelet": {
            "topologyManagerPolicy": draw(
                st.sampled_from(["none", "best-effort", "restricted", "single-numa-node"])
            ),
            "topologyManagerScope": draw(st.sampled_from(["container", "pod"])),
            **STATIC_MANAGERS,
        },
        "placement": {
            "strategy": draw(st.sampled_from(["most-allocated", "least-allocated"])),
            "enforcement": draw(st.sampled_from(["off", "kubelet", "preferred"])),
        },
        "steps": steps,
    }


def small_pods(rng):
    """Return a scenario in which NUMA nodes fill up, but nearly every pod fits one of them.

    An init container that exits may be much larger than the other containers. Its pod is deleted at once,
    because the kubelet would keep that container's CPUs, and numaplace would not.
    """

    def container(name, scale=1):
        devices = {resource: rng.choice((1, 1, 2)) for resource in RESOURCES if rng.random() < 0.3}
        cpu = rng.choice((1, 2, 2 + scale, "500m"))
        return {"name": name, "cpu": cpu, "memory": f"{rng.randint(1, 4 * scale)}Gi", **devices}

    nodes, steps, live = range(rng.randint(2, 4)), [], []
    for name in (f"p{number}" for number in range(10)):
        if len(live) >= 2 * len(nodes):
            steps.append({"delete": live.pop(rng.randrange(len(live)))})
        pod = {"name": name, "containers": [container(f"c{n}") for n in range(rng.randint(1, 2))]}
        steps.append({"create": pod})
        if rng.random() < 0.3:
            pod["initContainers"] = [container("i", scale=3)]
            steps.append({"delete": name})
            continue
        if rng.random() < 0.2:
            pod["initContainers"] = [container("i") | {"restartPolicy": "Always"}]
        live.append(name)
    return {
        "node": {
            "numaNodes": [{"id": n, "cpus": f"{n * 14}-{n * 14 + 13}", "memory": "20Gi"} for n in nodes],
            "devices": [{"resource": one, "numa": n, "count": 6} for one in RESOURCES for n in nodes],
        },
        "kubelet": STATIC_MANAGERS | {"topologyManagerScope": rng.choice(("container", "pod"))},
        "placement": {"strategy": rng.choice(("most-allocated", "least-allocated"))},
        "steps": steps,
    }


def assert_disjoint(steps):
    """No CPU and no device is held by two pods, or by two containers that run at the same time."""
    cpus, devices = Counter(), Counter()
    for step in steps:
        cpus.update({cpu for one in step["containers"] for cpu in parse_cpu_list(one["cpus"])})
        devices.update(
            {
                (resource, id_)
                for one in step["containers"]
                for resource, held in one["devices"].items()
                for id_ in held["ids"]
            }
        )
        apps = [one for one in step["containers"] if one["name"].startswith("c")]
        assert sum(len(parse_cpu_list(one["cpus"])) for one in apps) == len(
            {cpu for one in apps for cpu in parse_cpu_list(one["cpus"])}
        )
    assert all(count == 1 for count in (*cpus.values(), *devices.values()))
