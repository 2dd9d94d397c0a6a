"""The steps of attaching to a device plugin and of detaching from it, as far as they need no server.

To *attach* is to register the plugin's resource a second time, so that the kubelet calls numaplace, which
forwards the calls. ``core.attaching`` explains the steps.

The steps in this package work without the gRPC server that serves the resource. So the watchdog process
(``daemon.watchdog``) or a later daemon can also run them, after the attached daemon has exited.
"""
