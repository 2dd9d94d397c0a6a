"""Builds a simulator scenario from the output of a tool such as lstopo, for ``simulate --from-topology``."""
