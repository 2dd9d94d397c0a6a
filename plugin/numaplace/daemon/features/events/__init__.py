"""Sends Events that say on which NUMA nodes a container's devices are, and why they were chosen."""
