from dataclasses import replace

import pytest
from numaplace.core.model.pod import Container, ContainerKind, Pod, container_of
from numaplace.core.state.pods_fingerprint import (
    FingerprintMethod,
    counted_pods,
    exclusive_requests,
    fingerprint,
    has_exclusive_resources,
)
from numaplace.util.slices import at_once


@pytest.mark.parametrize(
    ("count", "expected"),
    [
        (0, "pfp0v001ef46db3751d8e999"),
        (1, "pfp0v0019ee6f8221ee3e6da"),
        (3, "pfp0v00158bb20134cd712ac"),
        (110, "pfp0v001dab3b3275da7bc21"),
    ],
)
def test_the_fingerprint_is_that_of_the_go_package(count, expected):
    """Expected values are what podfingerprint v0.2.2 gives for these pods."""
    pods = [(f"namespace-{number % 7}", f"a-pod-with-a-usual-name-{number}") for number in range(count)]
    assert at_once(fingerprint(pods)) == expected
    assert at_once(fingerprint(reversed(pods))) == expected


def container(**amounts) -> Container:
    limits = {name.replace("__", "/").replace("_", "-"): amount for name, amount in amounts.items()}
    return container_of("main", requests=(), limits=limits.items())


@pytest.mark.parametrize(
    ("amounts", "guaranteed", "expected"),
    [
        ({}, None, False),
        ({"cpu": "2"}, None, False),
        ({"cpu": "2", "memory": "1Gi"}, None, True),
        ({"cpu": "500m", "memory": "1Gi"}, None, True),
        ({"cpu": "2", "memory": "1Gi"}, False, False),
        ({"vendor__gpu": "1"}, None, True),
        ({"vendor__gpu": "0"}, None, True),
        ({"cpu": "2", "kubernetes.io__batch": "1"}, None, False),
    ],
)
def test_which_pods_have_exclusive_resources(amounts, guaranteed, expected):
    """As ``AreExclusiveForPod`` of the scheduler plugin says, a device count of 0 included."""
    pod = Pod("uid", "default", "p", (container(**amounts),))
    assert has_exclusive_resources(pod, guaranteed=guaranteed) is expected


@pytest.mark.parametrize(
    ("kind", "amounts", "method", "counted"),
    [
        ("APP", {"vendor__gpu": "1"}, "with-exclusive-resources", ["gpu", "p"]),
        ("SIDECAR", {"vendor__gpu": "1"}, "with-exclusive-resources", ["gpu", "p"]),
        ("APP", {"vendor__gpu": "1", "vendor__fuse": "1"}, "with-exclusive-resources", ["gpu", "p"]),
        ("APP", {"cpu": "1", "memory": "1Gi", "vendor__fuse": "1"}, "with-exclusive-resources", ["gpu", "p"]),
        ("APP", {"cpu": "1"}, "with-exclusive-resources", ["gpu"]),
        ("APP", {"vendor__fuse": "1"}, "all", ["gpu", "idle", "p"]),
        ("INIT", {"vendor__gpu": "1"}, "all", ["gpu", "idle", "p"]),
    ],
)
def test_all_pods_count_while_versions_of_the_scheduler_disagree(kind, amounts, method, counted):
    """``vendor/fuse`` is in no zone."""
    main = replace(container(**amounts), kind=ContainerKind[kind])
    specs = {
        "gpu": [(container(vendor__gpu="1"),)],
        "idle": [(container(),)],
        "p": [(main,)] if kind == "APP" else [(container(),), (main,)],
    }
    pods = {("ns", name): exclusive_requests(Pod(name, "ns", name, *spec)) for name, spec in specs.items()}
    found = counted_pods(pods, FingerprintMethod.EXCLUSIVE, in_zones={"cpu", "memory", "vendor/gpu"})
    assert found == (method, [("ns", name) for name in counted])


@pytest.mark.parametrize(
    ("label", "amounts", "method", "counted"),
    [
        (True, {"cpu": "4"}, FingerprintMethod.ALL, ["idle", "p"]),
        (True, {"cpu": "4", "vendor__gpu": "1"}, FingerprintMethod.EXCLUSIVE, ["p"]),
        (False, {"cpu": "4", "memory": "1Gi"}, FingerprintMethod.EXCLUSIVE, ["p"]),
    ],
)
def test_the_fingerprint_has_a_labelled_pod_and_stays_that_of_the_scheduler(label, amounts, method, counted):
    idle, labelled = (
        Pod("i", "ns", "idle", (container(),)),
        Pod("p", "ns", "p", (container(**amounts),), wants_exclusive=label),
    )
    pods = {one.key: exclusive_requests(one) for one in (idle, labelled)}
    found = counted_pods(pods, FingerprintMethod.EXCLUSIVE, in_zones={"cpu", "memory", "vendor/gpu"})
    assert found == (method, [("ns", name) for name in counted])
