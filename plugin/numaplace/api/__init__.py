"""The types of the daemon's JSON endpoints, and an HTTP client that reads them.

The daemon and the CLI commands share these types. Commands also read daemons of other versions. So fields are
never renamed or removed, a new field has a default, and unknown fields are ignored.
"""
