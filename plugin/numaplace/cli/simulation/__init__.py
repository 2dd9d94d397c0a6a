"""Commands that run a simulated node: ``demo`` and ``simulate``."""
