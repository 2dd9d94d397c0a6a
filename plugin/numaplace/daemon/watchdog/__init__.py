"""Kills a daemon whose event loop has stopped. ``program`` is the watchdog, ``link`` the daemon's side.

The kubelet waits for a device plugin's response without a time limit, in the loop that also acts on liveness
probes and deletions. So a frozen daemon stops its whole node, and the kubelet cannot restart it.
"""
