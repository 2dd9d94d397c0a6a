"""The gate of a Helm release, on a control plane without nodes.

A replica is a process with the Deployment's arguments and service account.
"""

import contextlib

from cluster.builds import built
from cluster.controlplane import WEBHOOK_FLAGS, control_plane
from cluster.gated import NAMESPACE, REPLICAS, GatedCluster, add_addresses

SLICES = f"/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices"


def plane_without_nodes(servers):
    add_addresses()
    folder = built("scratch") / f"plane-{servers}"
    # That controller would overwrite the Endpoints of ``add_endpoints``.
    flags = {"controllers": "*,-endpoints-controller"}
    return control_plane(
        built(servers), built("etcd"), folder, nodes=(), controller_flags=flags, server_flags=WEBHOOK_FLAGS
    )


@contextlib.contextmanager
def cluster_on(plane):
    with contextlib.ExitStack() as stack:
        made = GatedCluster(plane, stack)
        stack.callback(made.stop_gate)
        stack.callback(plane.api.delete, SLICES)
        yield made


def add_endpoints(api):
    """Point the Service at the process. API server 1.30 reads Endpoints, and 1.34 EndpointSlices."""
    metadata = {"name": "numaplace-gate", "labels": {"kubernetes.io/service-name": "numaplace-gate"}}
    ports = [{"name": "webhook", "port": 10250}]
    subsets = [{"addresses": [{"ip": REPLICAS[0]}], "ports": ports}]
    api.create(f"/api/v1/namespaces/{NAMESPACE}/endpoints", {"metadata": metadata, "subsets": subsets})
    endpoints = [{"addresses": REPLICAS[:1], "conditions": {"ready": True}}]
    api.create(SLICES, {"metadata": metadata, "addressType": "IPv4", "ports": ports, "endpoints": endpoints})


def start_replica(cluster, *flags):
    cluster.chart = [cluster.api.get(f"/apis/apps/v1/namespaces/{NAMESPACE}/deployments/numaplace-gate")]
    add_endpoints(cluster.api)
    cluster.replicas = [cluster.start_replica(0, *flags)]
