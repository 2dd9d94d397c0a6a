"""Pods as the kubelet's Pods API marshals them."""

from collections.abc import Mapping

from numaplace.adapters.kubelet.api import pods_pb2 as pb


def resources(
    limits: Mapping[str, str], requests: Mapping[str, str] | None = None
) -> pb.ResourceRequirements:
    def quantities(amounts: Mapping[str, str]) -> dict[str, pb.Quantity]:
        return {name: pb.Quantity(string=amount) for name, amount in amounts.items()}

    return pb.ResourceRequirements(
        limits=quantities(limits), requests=quantities(limits if requests is None else requests)
    )


def marshalled(
    name: str, limits: Mapping[str, str] | None = None, *, uid: str = "", padding: int = 0
) -> bytes:
    """Return a serialized pod with one container, padded with an annotation of ``padding`` bytes."""
    message = pb.Pod(
        metadata=pb.ObjectMeta(
            name=name, namespace="default", uid=uid or f"uid-{name}", annotations={"other": "x" * padding}
        ),
        spec=pb.PodSpec(containers=[pb.Container(name="main", resources=resources(limits or {}))]),
    )
    return message.SerializeToString(deterministic=True)


def reply(*pods: bytes) -> bytes:
    return pb.ListPodsResponse(pods=pods).SerializeToString()
