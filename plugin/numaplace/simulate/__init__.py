"""Simulates a node for the commands ``simulate``, ``explain`` and ``assess``.

A *scenario* file describes the node and its pods. The simulation uses Python ports of the kubelet's resource
managers.
"""
