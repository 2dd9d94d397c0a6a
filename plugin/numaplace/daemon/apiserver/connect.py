"""Connects to the API server, if the configuration enables that.

The connection also needs credentials and the name of the Kubernetes node.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from functools import partial

from numaplace import __version__
from numaplace.adapters.apiserver.credentials import NODE_NAME_ENV, find_credentials
from numaplace.config.schema import ClusterConfig, ClusterMode
from numaplace.metrics.metrics import Metrics
from numaplace.util.errors import InputError
from numaplace.util.heap import importing
from numaplace.util.logs import EventLog

# These take no memory in a daemon without an API server.
lazy from numaplace.adapters.apiserver.client import ApiClient
lazy from numaplace.daemon.apiserver.cluster import Cluster

REGISTRATION_SECONDS = 1.0
"""The API client is imported after the resources have registered with the kubelet, or after this time."""


def connect_cluster(
    config: ClusterConfig,
    *,
    env: Mapping[str, str],
    metrics: Metrics,
    log: EventLog,
    clock: Callable[[], float],
    registered: Callable[[], bool] = lambda: True,
) -> Cluster | None:
    """Return the connection, or ``None`` if the API server is not used; the log says why."""
    if config.enabled is ClusterMode.OFF:
        return None
    try:
        credentials, node_name = find_credentials(env), _node_name(env)
    except InputError as error:
        write = log.warning if config.enabled is ClusterMode.ON else log.info
        write("the API server is not used", reason=str(error))
        return None
    client = ApiClient(
        credentials, user_agent=f"numaplace/{__version__}", importing=partial(_importing, registered)
    )
    log.info("the API server is used", server=credentials.server, node=node_name)
    return Cluster(
        client,
        node_name,
        credentials=credentials,
        counted=config.node_resource_topology,
        metrics=metrics,
        log=log,
        clock=clock,
    )


@asynccontextmanager
async def _importing(registered: Callable[[], bool]) -> AsyncIterator[None]:
    """Delay the import of the API client until the resources have registered with the kubelet.

    The import runs in a thread, which would slow down the event loop during the registration.
    """
    clock = asyncio.get_running_loop().time
    deadline = clock() + REGISTRATION_SECONDS
    while not registered() and clock() < deadline:  # noqa: ASYNC110 - once in the life of a process
        await asyncio.sleep(0.01)
    # As in ``cli.servers.run``, keep the imported modules out of garbage collections, which would otherwise
    # delay decisions.
    with importing():
        yield


def _node_name(env: Mapping[str, str]) -> str:
    if not env.get(NODE_NAME_ENV):
        raise InputError(f"{NODE_NAME_ENV} is not set: must be the name of the Kubernetes node")
    return env[NODE_NAME_ENV]
