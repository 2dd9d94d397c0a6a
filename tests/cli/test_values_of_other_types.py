"""A value of another type in an example file gives a result, or exit code 2 with the key's name."""

import json
from pathlib import Path

import pytest
from cli_runner import Runner
from numaplace.adapters.host.declared.load import load_declared
from numaplace.util.errors import ConfigError
from other_types import KUBELET, Variant, variants
from yaml_text import read_all_yaml, read_yaml, write_all_yaml

ROOT = Path(__file__).resolve().parents[2]
EXAMPLES = ROOT / "docs/examples"
MANIFESTS = ("bandwidth-job", "daemonset", "dpdk", "quickstart-pods", "test-pod", "kind/*-pod*")
NODE = {
    "numaNodes": [{"id": one, "cpus": f"{8 * one}-{8 * one + 7}", "memory": "8Gi"} for one in (0, 1)],
    "distances": [[10, 21], [21, 10]],
}


def examples(*patterns):
    files = sorted(file for one in patterns for file in EXAMPLES.glob(f"{one}.yaml"))
    return pytest.mark.parametrize("example", files, ids=lambda file: str(file.relative_to(EXAMPLES)))


def is_valid_alone(variant: Variant) -> bool:
    """Return whether the reader can accept the value, and then rightly name a key that contradicts it.

    An empty value counts as a missing key, and CPUs may be a number or a list.
    """
    return variant.value in (None, [], {}) or (variant.key == "cpus" and variant.value in (7, [0, 1]))


@pytest.fixture
def check(tmp_path):
    def each_variant(documents, *command, before=(), lost_key=None):
        """A reader that searches the whole file for ``lost_key`` may name it instead."""
        file, unnamed = tmp_path / "file.yaml", []
        file.write_text(write_all_yaml([*before, *documents]))
        assert Runner()(*command, str(file)).code != 2
        for one in variants(documents, seed=json.dumps(documents)):
            file.write_text(write_all_yaml([*before, *one.document]))
            try:
                result = Runner()(*command, str(file))
            except Exception as error:
                error.add_note(f"with {one.value!r} at {one.path}")
                raise
            is_named = one.key in result.err or f'has no list "{lost_key}"' in result.err
            if result.code == 2 and not is_named and not is_valid_alone(one):
                unnamed.append((one.path, one.value, result.err))
        assert unnamed == []

    return each_variant


@examples("scenario*", "story-*")
def test_a_scenario(check, example):
    check(read_all_yaml(example.read_text()), "simulate")


def test_a_kubelet_s_settings_with_the_distances_that_they_read(check):
    pod = {"name": "a", "containers": [{"name": "main", "cpu": 2, "memory": "1Gi"}]}
    check([{"node": NODE, "kubelet": KUBELET, "steps": [{"create": pod}]}], "explain")


@examples(*MANIFESTS)
def test_a_manifest(check, example):
    documents = read_all_yaml(example.read_text())
    check(documents, "affinity", "-f")
    check(documents, "simulate", before=[{"node": NODE}])


@examples("config", "values*", "kind/values")
def test_a_configuration(check, example):
    check(read_all_yaml(example.read_text()), "config", "check")


@pytest.mark.parametrize(
    "case", read_yaml((ROOT / "tests/cases/config/convert.yaml").read_text()), ids=lambda case: case["id"]
)
def test_a_file_of_the_sr_iov_plugin(check, case):
    check(read_all_yaml(case["text"]), "config", "convert", lost_key="resourceList")


def test_declared_devices(tmp_path):
    """Only the daemon and ``doctor`` read this file."""
    file = tmp_path / "file.yaml"
    for one in variants(read_yaml((EXAMPLES / "widgets.yaml").read_text()), seed="widgets"):
        file.write_text(write_all_yaml([one.document]))
        try:
            load_declared(file)
        except ConfigError as error:
            problems = str(error)
        else:
            continue
        assert one.key in problems
