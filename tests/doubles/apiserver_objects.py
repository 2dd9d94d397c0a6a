"""The fake API server's other objects: any kind, by path, with optimistic locking."""

import threading
from typing import Any

Object = dict[str, Any]
Answer = tuple[int, Object]


class FakeObjects:
    """``by_path`` has each object at the path that GET and PUT name; any thread may call the methods."""

    def __init__(self) -> None:
        self.by_path: dict[str, Object] = {}
        self.tokens: dict[str, tuple[str, str]] = {}
        self._lock = threading.Lock()
        self._version = 0

    def get(self, path: str) -> Answer:
        found = self.by_path.get(path)
        return (404, _status("not found")) if found is None else (200, found)

    def create(self, collection: str, item: Object) -> Answer:
        """Store a new object, or return 409 if its name is taken."""
        path = f"{collection}/{item['metadata']['name']}"
        with self._lock:
            if path in self.by_path:
                return 409, _status("already exists")
            return 201, self._stored(path, item)

    def replace(self, path: str, item: Object) -> Answer:
        """Replace an object, or return 409 if its resource version is not the current one."""
        with self._lock:
            if path not in self.by_path:
                return 404, _status("not found")
            version = item["metadata"].get("resourceVersion")
            if version not in (None, self.by_path[path]["metadata"]["resourceVersion"]):
                return 409, _status("the object has been modified")
            return 200, self._stored(path, item)

    def patch_status(self, path: str, patch: Object) -> Answer:
        """Merge the patch's fields, or return 409 if its resource version is not the current one."""
        status, item = self.get(path)
        if status != 200:
            return status, item
        return self.replace(path, {**item, **{key: {**item.get(key, {}), **patch[key]} for key in patch}})

    def patch_labels(self, path: str, changes: Object) -> Answer:
        """Merge the labels; ``None`` removes one."""
        status, item = self.get(path)
        if status != 200:
            return status, item
        merged = {**item["metadata"].get("labels", {}), **changes}
        labels = {key: value for key, value in merged.items() if value is not None}
        return self.replace(path, {**item, "metadata": {**item["metadata"], "labels": labels}})

    def review_token(self, spec: Object) -> Object:
        """Return a TokenReview. ``tokens`` has the user and the audience of each valid token."""
        user, audience = self.tokens.get(spec["token"], ("", ""))
        if audience not in spec["audiences"]:
            return {"status": {"user": {}, "error": "invalid bearer token"}}
        return {"status": {"authenticated": True, "user": {"username": user}, "audiences": [audience]}}

    def _stored(self, path: str, item: Object) -> Object:
        self._version += 1
        metadata = {**item["metadata"], "resourceVersion": str(self._version)}
        self.by_path[path] = {**item, "metadata": metadata}
        return self.by_path[path]


def _status(message: str) -> Object:
    return {"kind": "Status", "message": message}
