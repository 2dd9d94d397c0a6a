"""Withholds device topology from the kubelet, so that its Topology Manager follows the strategy.

``core.steering`` makes the decisions and defines the terms. This package does the I/O.
"""
