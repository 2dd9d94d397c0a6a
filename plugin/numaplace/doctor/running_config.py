"""Reads the running kubelet's Node, its endpoint ``/configz``, and the specs of its pods.

The command that calls this module needs the daemon's credentials, which it has in the daemon's pod.
"""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, closing, suppress
from typing import NamedTuple

from numaplace import __version__
from numaplace.adapters.apiserver.client import ApiClient
from numaplace.adapters.apiserver.configz import ReportedHost, fetch_configz, fetch_host
from numaplace.adapters.apiserver.credentials import NODE_NAME_ENV, Credentials, find_credentials
from numaplace.adapters.apiserver.listing import fetch_pods
from numaplace.adapters.kubelet.config.read import KubeletFact, settings_of
from numaplace.config.schema import ClusterMode, Config
from numaplace.core.model.pod import Pod
from numaplace.util.errors import InputError, PeerError

CONFIGZ_SECONDS = 10.0
_FAILURES = (InputError, PeerError, TimeoutError)


class Reported(NamedTuple):
    """The kubelet's configz and its Node. ``host_problem`` is a clause that says why ``host`` is empty.

    If configz was not requested, ``kubelet`` has neither a configuration nor a problem.
    """

    kubelet: KubeletFact = KubeletFact()
    host: ReportedHost = ReportedHost()
    host_problem: str = ""


async def read_reported(config: Config, env: Mapping[str, str], *, with_configz: bool) -> Reported:
    """Each of the two needs its own permission, so either may fail alone."""
    if not (name := _node_name(config, env)):
        return Reported(host_problem="the API server is not used")
    found = Reported(host_problem="no response")
    try:
        async with _connected(env) as (client, credentials), asyncio.timeout(CONFIGZ_SECONDS):
            try:
                found = Reported(host=await fetch_host(client, name))
            except PeerError as error:
                found = Reported(host_problem=str(error))
                if not error.is_lasting:
                    raise
            if with_configz:
                verified = config.kubelet.verify_certificate
                document = await fetch_configz(
                    client, name, credentials=credentials, verified=verified, host=found.host
                )
                return found._replace(
                    kubelet=KubeletFact(settings_of(document), document, (f"configz of node {name}",))
                )
    except _FAILURES as error:
        if with_configz:
            problem = f"the node's configz cannot be read ({str(error) or 'no response'})"
            return found._replace(kubelet=KubeletFact(problem=problem))
    return found


async def read_specs(config: Config, env: Mapping[str, str]) -> tuple[Pod, ...]:
    """Return the node's pods from the API server; none if they cannot be read."""
    if name := _node_name(config, env):
        with suppress(*_FAILURES):
            async with _connected(env) as (client, _):
                return await fetch_pods(client, name)
    return ()


def _node_name(config: Config, env: Mapping[str, str]) -> str:
    return "" if config.cluster.enabled is ClusterMode.OFF else env.get(NODE_NAME_ENV, "")


@asynccontextmanager
async def _connected(env: Mapping[str, str]) -> AsyncIterator[tuple[ApiClient, Credentials]]:
    credentials = find_credentials(env)
    with closing(ApiClient(credentials, user_agent=f"numaplace/{__version__}")) as client:
        await client.load()
        yield client, credentials
