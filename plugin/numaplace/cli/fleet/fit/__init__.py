"""``numaplace fit``: shows which nodes have room for a request, and plans evictions if none has."""
