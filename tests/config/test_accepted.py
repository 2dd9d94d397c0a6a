import pytest
from numaplace.config.accept import accepted


@pytest.mark.parametrize(
    ("pattern", "name", "wanted"),
    [
        ("nvidia.com/*", "nvidia.com/gpu", True),
        ("nvidia.com/*", "nvidia.com/mig-1g.5gb", True),
        ("nvidia.com/*", "xnvidia.com/gpu", False),
        ("nvidia.com/*", "sub.nvidia.com/gpu", False),
        ("*.nvidia.com/*", "sub.nvidia.com/gpu", True),
        ("nvidia.com/gpu", "nvidia.com/gpu", True),
        ("nvidia.com/gpu", "nvidia.com/gpu.shared", False),
        ("nvidia.com/GPU", "nvidia.com/gpu", False),
        ("*/gpu", "amd.com/gpu", True),
        ("*/gpu", "amd.com/gpus", False),
        ("gpu.intel.com/?e*", "gpu.intel.com/xe_monitoring", True),
        ("gpu.intel.com/?e*", "gpu.intel.com/i915", False),
        ("*", "amd.com/gpu", True),
        # What is no extended resource, whatever the pattern.
        ("*", "cpu", False),
        ("*", "memory", False),
        ("*", "hugepages-2Mi", False),
        ("*", "requests.amd.com/gpu", False),
        ("*", "kubernetes.io/gpu", False),
        ("*/*", "batch.kubernetes.io/gpu", False),
        ("*", "a/b/c", False),
        ("*", "", False),
        ("*/*", "amd.com/gpu\n", False),
    ],
)
def test_names_that_may_register(pattern, name, wanted):
    assert accepted([pattern], name) is wanted
    assert accepted(["example.com/none", pattern], name) is wanted
    assert accepted([], name) is False
