"""Commands about one live node: ``inspect``, ``topology`` and ``state``."""
