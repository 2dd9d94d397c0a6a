"""Implements the kubelet's side of the device plugin API for vendors' plugins."""
