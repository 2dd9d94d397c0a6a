"""Knows the allocations on each NUMA node, which the scores need and the kubelet's calls do not show.

They come from PodResources and the daemon's own Allocate responses.
``node_state`` is the entry point for decisions, and ``view`` for reports. The terms:

- A List is a response of the kubelet's PodResources List. It shows the devices, exclusive CPUs and memory
  of each app container and sidecar, but no init containers.
- A grant is one of numaplace's responses to Allocate. It is in flight until a List shows its devices.
- The kubelet offers the available devices of a GetPreferredAllocation call, which proves that they are
  free.

The kubelet's calls to a device plugin name no pod. ``admission`` finds the pods that may be under admission,
and ``attribution`` narrows them down by their specs. ``core.placement`` then gets two inputs from this
package: a ``Requester``, which describes the container, and a ``Snapshot`` of the node's allocations.
"""
