"""How strategies fragment a node: generated traces on the simulator (docs/internals/study.md)."""
