"""Serves each resource to the kubelet: its devices, its published topology, and Allocate.

``in_service`` holds one ``running.RunningResource`` for each resource. A ``RunningResource`` registers with
the kubelet. It also connects a ``supply.Supply``, which provides the devices, to a
``service.ResourceService``, which responds to the kubelet's calls. ``front`` explains how numaplace registers
for a resource that already has a plugin.
"""
