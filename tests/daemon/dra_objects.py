"""DRA objects as an API server has them."""

from cluster_site import NODE

DRIVER = "gpu.nvidia.com"
NUMA = "resource.kubernetes.io/numaNode"
PCI = "resource.kubernetes.io/pciBusID"


def entry(name, attributes, **more):
    kinds = {int: "int", str: "string", list: "ints", bool: "bool"}
    return {"name": name, "attributes": {key: {kinds[type(v)]: v} for key, v in attributes.items()}, **more}


def resource_slice(devices, *, name="gpus", driver=DRIVER, pool="pool", generation=1):
    spec = {"driver": driver, "nodeName": NODE, "pool": {"name": pool, "generation": generation}}
    return {"kind": "ResourceSlice", "metadata": {"name": name}, "spec": {**spec, "devices": devices}}


def device_class(resource, expression=f"device.driver == '{DRIVER}'"):
    spec = {"selectors": [{"cel": {"expression": expression}}], "extendedResourceName": resource}
    return {"kind": "DeviceClass", "metadata": {"name": "gpus"}, "spec": spec}


def claim(name, requests, *, local=True, **more):
    """``requests`` maps each request's name to the names of its devices, separated by spaces."""
    results = [
        {"request": request, "driver": DRIVER, "pool": "pool", "device": device, **more}
        for request, devices in requests.items()
        for device in devices.split()
    ]
    allocation = {"devices": {"results": results}}
    if local:
        field = {"key": "metadata.name", "operator": "In", "values": [NODE]}
        allocation["nodeSelector"] = {"nodeSelectorTerms": [{"matchFields": [field]}]}
    metadata = {"namespace": "default", "name": name}
    return {"kind": "ResourceClaim", "metadata": metadata, "status": {"allocation": allocation}}
