"""The daemon with a fake API server: credentials, pods, and the NodeResourceTopology object."""

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Any

from daemon_site import POLL_SECONDS, Served, Site, until
from doubles.apiserver import FakeApiServer
from numaplace.core.state.placed_pods import SETTLED_SECONDS
from numaplace.daemon.features.nrt.objects import OBJECTS
from yaml_text import write_yaml

NODE = "worker-1"


def env_of(site: Site, api: FakeApiServer) -> dict[str, str]:
    file = site.root / "kubeconfig"
    cluster = {"name": "k", "cluster": {"server": api.url}}
    context = {"name": "c", "context": {"cluster": "k", "user": "u"}}
    document = {
        "clusters": [cluster],
        "contexts": [context],
        "users": [{"name": "u", "user": {"token": "t"}}],
    }
    file.write_text(write_yaml({"current-context": "c", **document}))
    return {"KUBECONFIG": str(file), "NODE_NAME": NODE}


def created(api: FakeApiServer, name: str, limits: Mapping[str, Any], phase: str = "Pending") -> None:
    """Create a pod with one container. Its requests equal its limits, as the API server defaults them."""
    amounts = {str(one): str(amount) for one, amount in limits.items()}
    resources = {"limits": amounts, "requests": amounts}
    containers = [{"name": "main", "image": "x", "resources": resources}]
    metadata = {"namespace": "default", "name": name, "uid": f"uid-{name}"}
    spec = {"nodeName": NODE, "containers": containers}
    api.put({"metadata": metadata, "spec": spec, "status": {"phase": phase}})


@asynccontextmanager
async def connected(site: Site, api: FakeApiServer, **changes: Any) -> AsyncIterator[Served]:
    site.poll_seconds = POLL_SECONDS
    async with site.serving(env=env_of(site, api), **changes) as served:
        await until(lambda: served.count("numaplace_cluster_watch_connected") == 1)
        yield served


async def known(served: Served, name: str) -> None:
    await until(lambda: served.knows(name))


async def settled(served: Served) -> None:
    """Wait for two Lists, and advance the clock until the listed pods count as placed."""
    await served.listed(2)
    served.clock.skip(SETTLED_SECONDS)


PATH = f"{OBJECTS}/{NODE}"


def attributes(api: FakeApiServer) -> Mapping[str, str]:
    found = api.objects.by_path.get(PATH, {})
    return {one["name"]: one["value"] for one in found.get("attributes", ())}


def free(api: FakeApiServer, resource: str) -> list[int]:
    """Return the available amount of the resource in each zone."""
    return [
        int(one["available"])
        for zone in api.objects.by_path.get(PATH, {}).get("zones", ())
        for one in zone["resources"]
        if one["name"] == resource
    ]
