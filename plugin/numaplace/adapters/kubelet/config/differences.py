"""Compares a configuration file with the running kubelet, which also applies flags and drop-in files."""

from __future__ import annotations

from numaplace.adapters.kubelet.config.read import KubeletSettings

# The kubelet derives its reservations and feature gates at its start, so these are not compared.
_KEYS = {
    "topologyManagerPolicy": "policy",
    "topologyManagerScope": "scope",
    "topologyManagerPolicyOptions": "options",
    "cpuManagerPolicy": "cpu_policy",
    "cpuManagerPolicyOptions": "cpu_options",
    "memoryManagerPolicy": "memory_policy",
    "reservedSystemCPUs": "reserved_cpus",
}


def differences(file: KubeletSettings, running: KubeletSettings) -> str:
    """Describe the settings that differ, for use in a message. Return an empty string if none does."""
    values = ((key, getattr(running, name), getattr(file, name)) for key, name in _KEYS.items())
    return "; ".join(
        f"{key} is {real!r}, not {written!r}" for key, real, written in values if real != written
    )
