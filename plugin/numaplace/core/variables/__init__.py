"""The ``NUMAPLACE_GPU_*`` variables, which tell a container the CPUs and NICs of each of its GPUs."""
