"""Scenarios from other tools' descriptions of a machine: ``simulate --from-topology``."""
