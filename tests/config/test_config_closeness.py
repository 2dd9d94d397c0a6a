"""The setting ``closeness``: words, pairs, and back to a document."""

from pathlib import Path
from typing import Any

import pytest
import yaml
from numaplace.config import load_config
from numaplace.config.dump import as_document
from numaplace.config.schema import Config
from numaplace.core.model.names import ResourceName
from numaplace.core.model.pairs import CLOSENESS_AUTO, CLOSENESS_OFF, Closeness, StatedPair

GPU, VF = ResourceName("nvidia.com/gpu"), ResourceName("nvidia.com/rdma_vf")
PAIR = Closeness((StatedPair((GPU, VF)),))


def loaded(tmp_path: Path, text: str) -> Any:
    file = tmp_path / "c.yaml"
    file.write_text(text)
    return load_config(file, env={}, flags={})


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("auto", CLOSENESS_AUTO),
        ("off", CLOSENESS_OFF),
        ("false", CLOSENESS_OFF),
        ("[]", CLOSENESS_OFF),
        ("[[nvidia.com/gpu, nvidia.com/rdma_vf]]", PAIR),
        ("[{resources: [nvidia.com/gpu, nvidia.com/rdma_vf]}]", PAIR),
        (
            "[{resources: [nvidia.com/gpu, nvidia.com/rdma_vf], required: true}]",
            Closeness((StatedPair((GPU, VF), required=True),)),
        ),
    ],
)
def test_what_is_read_can_be_written_and_read_again(text: str, expected: Closeness, tmp_path: Path) -> None:
    config: Config = loaded(tmp_path, f"closeness: {text}").config
    assert config.closeness == expected
    written = yaml.safe_dump({"closeness": as_document(config)["closeness"]})
    assert loaded(tmp_path, written).config.closeness == expected


def test_a_pair_that_numaplace_serves_nothing_of_is_warned_about(tmp_path: Path) -> None:
    pair = "closeness: [[nvidia.com/gpu, nvidia.com/rdma_vf]]\n"
    warning = f"{tmp_path}/c.yaml:1: closeness[0]: has no effect: names none of the resources"
    assert warning in loaded(tmp_path, pair).warnings
    assert loaded(tmp_path, pair + "resources: [{name: nvidia.com/gpu, relay: {}}]").warnings == ()
