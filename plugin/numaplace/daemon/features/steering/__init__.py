"""Withholds device topology from the kubelet, so that it picks the NUMA nodes that numaplace prefers.

To *withhold* topology is to publish free devices without their NUMA nodes. ``core.steering`` makes the
decisions and defines the terms. This package does the I/O.
"""
