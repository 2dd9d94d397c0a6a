"""Compares a configuration file with the running kubelet, which also applies flags and drop-in files."""

from numaplace.adapters.kubelet.config.read import KubeletSettings

# Reserved amounts and feature gates are not compared. The kubelet computes them when it starts, so they can
# differ from the file even if the file is up to date.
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
