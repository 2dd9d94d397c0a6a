"""Attaches to device plugins that have registered with the kubelet, as a newer endpoint of their resource."""
