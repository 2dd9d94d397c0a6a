"""A mapping of bounded size, so that keys from external input cannot exhaust the memory."""

from collections import OrderedDict


class Recent[K, V](OrderedDict[K, V]):
    """Keeps at most ``limit`` keys. When it is full, ``put`` drops the key that was put least recently."""

    def __init__(self, *, limit: int = 1024) -> None:
        super().__init__()
        self._limit = limit

    def put(self, key: K, value: V) -> None:
        self[key] = value
        self.move_to_end(key)
        if len(self) > self._limit:
            self.popitem(last=False)
