"""Implements the kubelet's plugin watcher (pluginregistration/v1) for vendors' device plugins."""
