"""Kills a daemon whose event loop has stopped. ``program`` is the watchdog, ``link`` the daemon's side.

The kubelet waits for a device plugin's response without a time limit. It waits in the same loop that handles
failed liveness probes and pod deletions. So a frozen daemon blocks the whole node, and the kubelet cannot
restart that daemon.
"""
