"""A device plugin that makes the kubelet deterministic."""

from numaplace.core.managers.devices import natural_order


def prefer_lowest(call, _pod, _container):
    rest = [id_ for id_ in natural_order(call.available) if id_ not in call.must_include]
    return (*call.must_include, *rest)[: call.size]
