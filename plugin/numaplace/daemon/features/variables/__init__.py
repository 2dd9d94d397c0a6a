"""Gives containers the ``NUMAPLACE_GPU_*`` environment variables, through Allocate and NRI.

The variables tell a container the CPUs and NICs of each of its GPUs (``core.variables``).
"""
