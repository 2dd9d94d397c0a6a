"""Lists a node's pods once, without a watch, for commands that exit afterwards."""

from numaplace.adapters.apiserver.client import ApiClient
from numaplace.adapters.apiserver.pods import PodStore
from numaplace.adapters.apiserver.watch import Lister, Selection
from numaplace.core.model.pod import Pod


async def fetch_pods(client: ApiClient, node_name: str) -> tuple[Pod, ...]:
    """Return the node's pods that have not terminated.

    Needs ``list`` on pods. Raises ``PeerError`` if there is no valid response.
    """
    store = PodStore()
    await Lister(client, Selection.on_node(node_name)).fill(store, cached=False)
    return tuple(store.specs.pods.values())
