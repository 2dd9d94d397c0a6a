"""Reimplements the kubelet's CPU, memory and device managers. ``admission.admit`` admits a pod with them."""
