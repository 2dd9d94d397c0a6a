"""Gives containers the ``NUMAPLACE_GPU_*`` variables, through Allocate and NRI."""
