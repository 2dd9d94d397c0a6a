"""The steps of ``core.attaching`` that need no server of the resource."""
