"""Assigns exclusive CPUs and memory near a container's devices, on nodes where the kubelet does not.

``lifecycle`` is the entry point, ``plan`` decides, and ``ledger`` records the assignments.
"""
