"""Finds a node that can be freed by evicting replicas, for ``numaplace fit``. Start with ``plan``."""
