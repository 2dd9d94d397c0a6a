"""A stand-in for NVIDIA's legacy hook: it lifts a cgroup's device filter behind the runtime's back.

    legacy_hook.py CGROUP

The real hook replaces the cgroup's BPF programs by ones that also allow the GPUs. This only detaches them.
"""

import ctypes
import os
import struct
import sys

SYS_BPF, PROG_DETACH, PROG_GET_FD_BY_ID, PROG_QUERY, CGROUP_DEVICE = 321, 9, 13, 16, 6


def bpf(command: int, layout: str, *values: int) -> int:
    attributes = ctypes.create_string_buffer(struct.pack(layout, *values), 128)
    result = ctypes.CDLL(None, use_errno=True).syscall(SYS_BPF, command, attributes, len(attributes))
    if result < 0:
        raise OSError(ctypes.get_errno(), f"bpf({command})")
    return result


if __name__ == "__main__":
    cgroup, ids = os.open(sys.argv[1], os.O_DIRECTORY), (ctypes.c_uint32 * 16)()
    bpf(PROG_QUERY, "IIIIQI", cgroup, CGROUP_DEVICE, 0, 0, ctypes.addressof(ids), len(ids))
    for id_ in filter(None, ids):
        bpf(PROG_DETACH, "III", cgroup, bpf(PROG_GET_FD_BY_ID, "I", id_), CGROUP_DEVICE)
