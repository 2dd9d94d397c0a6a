"""``numaplace fit``, and its plan to free a node."""
