"""Helpers for attaching numaplace to a device plugin, and for detaching from the plugin again.

To *attach* is to register the plugin's resource a second time, so that the kubelet calls numaplace, which
forwards the calls. ``core.attaching`` explains the steps.

This package has only the steps that work without the gRPC server that serves the resource. So the watchdog
process (``daemon.watchdog``) or a later daemon can also run them, after the attached daemon has exited.
"""
