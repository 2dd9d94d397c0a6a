"""``inspect`` names the vendor's device plugin of each relayed resource."""

from numaplace.api.codec import decode
from numaplace.api.relay import RelayStatus
from numaplace.cli.node.inspect_output import relay_document, relay_section

PAGE = """{"directory": "/d", "listening": true, "resources": [
 {"resource": "nvidia.com/gpu", "endpoint": "nvidia-gpu.sock", "state": "serving", "devices": 8},
 {"resource": "example.com/odd", "endpoint": "x.sock", "state": "away"},
 {"resource": "intel.com/vf", "state": "waiting", "another": "field"}]}"""


def test_the_table_names_the_plugin():
    page = decode(PAGE, RelayStatus)
    lines = [line.split("  ") for line in relay_section(page).splitlines()]
    shown = [[cell.strip() for cell in line if cell.strip()] for line in lines]
    assert shown == [
        ["RESOURCE", "DEVICE PLUGIN", "SOCKET", "STATE"],
        ["nvidia.com/gpu", "NVIDIA device plugin", "nvidia-gpu.sock", "serving"],
        ["example.com/odd", "-", "x.sock", "away"],
        ["intel.com/vf", "-", "-", "waiting"],
    ]


def test_the_document_has_it_too():
    first, second, third = relay_document(decode(PAGE, RelayStatus))
    assert first == {
        "resource": "nvidia.com/gpu",
        "plugin": "the NVIDIA device plugin",
        "endpoint": "nvidia-gpu.sock",
        "state": "serving",
    }
    assert second["plugin"] is None
    assert third["endpoint"] is None
