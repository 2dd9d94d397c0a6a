"""The daemon's JSON endpoints: one type for each, shared by the daemon and the commands, and one client.

Commands also read daemons of other versions. So fields are never renamed or removed, a new field has a
default, and unknown fields are ignored.
"""
