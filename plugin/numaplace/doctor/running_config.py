"""Reads the running kubelet's configuration from its endpoint ``/configz``, and from its Node.

The command that calls this module needs the daemon's credentials, which it has in the daemon's pod.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from contextlib import closing

from numaplace import __version__
from numaplace.adapters.apiserver.client import ApiClient
from numaplace.adapters.apiserver.configz import ReportedHost, fetch_configz, fetch_host
from numaplace.adapters.apiserver.credentials import NODE_NAME_ENV, find_credentials
from numaplace.adapters.kubelet.config.read import KubeletFact, settings_of
from numaplace.config.schema import ClusterMode, Config
from numaplace.util.errors import InputError, PeerError

CONFIGZ_SECONDS = 10.0


async def read_configz(config: Config, env: Mapping[str, str]) -> KubeletFact:
    """Return the kubelet's configuration from configz, or the problem that prevented reading it.

    If the API server is not used, the result has neither a configuration nor a problem.
    """
    name = env.get(NODE_NAME_ENV)
    if not name or config.cluster.enabled is ClusterMode.OFF:
        return KubeletFact()
    try:
        credentials = find_credentials(env)
        with closing(ApiClient(credentials, user_agent=f"numaplace/{__version__}")) as client:
            async with asyncio.timeout(CONFIGZ_SECONDS):
                document = await fetch_configz(
                    client, name, credentials=credentials, verified=config.kubelet.verify_certificate
                )
    except (InputError, PeerError, TimeoutError) as error:
        return KubeletFact(problem=f"the node's configz cannot be read ({str(error) or 'no response'})")
    return KubeletFact(settings_of(document), document, (f"configz of node {name}",))


async def read_host(config: Config, env: Mapping[str, str]) -> ReportedHost:
    """Return the facts that the kubelet reports in its Node. They are empty if the Node cannot be read."""
    name = env.get(NODE_NAME_ENV)
    if not name or config.cluster.enabled is ClusterMode.OFF:
        return ReportedHost()
    try:
        with closing(ApiClient(find_credentials(env), user_agent=f"numaplace/{__version__}")) as client:
            async with asyncio.timeout(CONFIGZ_SECONDS):
                return await fetch_host(client, name)
    except (InputError, PeerError, TimeoutError):
        return ReportedHost()
