"""Reads and changes the labels of a Node. Needs ``get`` and ``patch`` on ``nodes``; raises ``PeerError``."""

from collections.abc import Mapping
from urllib.parse import quote

import msgspec

from numaplace.adapters.apiserver.client import MERGE_PATCH, ApiClient
from numaplace.adapters.apiserver.configz import MAX_BYTES
from numaplace.adapters.apiserver.decode import decode
from numaplace.util.errors import PeerError


class _Metadata(msgspec.Struct):
    labels: dict[str, str] = {}


class _Node(msgspec.Struct):
    metadata: _Metadata


async def fetch_labels(client: ApiClient, node_name: str) -> Mapping[str, str]:
    return await _request(client, node_name, None)


async def patch_labels(
    client: ApiClient, node_name: str, changes: Mapping[str, str | None]
) -> Mapping[str, str]:
    """Set these labels, remove those whose value is ``None``, and return all labels of the Node."""
    return await _request(client, node_name, {"metadata": {"labels": changes}})


async def _request(client: ApiClient, node_name: str, patch: object) -> Mapping[str, str]:
    method, path = "GET" if patch is None else "PATCH", f"/api/v1/nodes/{quote(node_name, safe='')}"
    body = await client.request(method, path, body=patch, content_type=MERGE_PATCH, limit_bytes=MAX_BYTES)
    try:
        return decode(body, _Node).metadata.labels
    except ValueError as exc:
        raise PeerError(f"{method} {path}: the response is not a node") from exc
