"""Reads and changes the labels of a Node. Needs ``get`` and ``patch`` on ``nodes``; raises ``PeerError``."""

from collections.abc import Mapping

import msgspec

from numaplace.adapters.apiserver.client import ApiClient
from numaplace.adapters.apiserver.configz import request_node


class _Metadata(msgspec.Struct):
    labels: dict[str, str] = {}


class _Node(msgspec.Struct):
    metadata: _Metadata


async def fetch_labels(client: ApiClient, node_name: str) -> Mapping[str, str]:
    return (await request_node(client, node_name, _Node)).metadata.labels


async def patch_labels(
    client: ApiClient, node_name: str, changes: Mapping[str, str | None]
) -> Mapping[str, str]:
    """Set these labels, remove those whose value is ``None``, and return all labels of the Node."""
    node = await request_node(client, node_name, _Node, patch={"metadata": {"labels": changes}})
    return node.metadata.labels
