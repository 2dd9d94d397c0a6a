"""Commands about many nodes: ``nodes``, ``fit``, ``report`` and ``assess``."""
