"""The steps of attaching to a device plugin, and of leaving it, that need no server of the resource.

To *attach* is to register the plugin's resource a second time, so that the kubelet calls numaplace, which
forwards the calls. ``core.attaching`` explains the steps. The watchdog and a later daemon also run those in
this package.
"""
