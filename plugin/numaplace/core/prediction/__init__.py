"""Predicts the kubelet's admission of a pod.

It runs Python ports of the kubelet's resource managers (``core.managers``) on the node's state.
"""
