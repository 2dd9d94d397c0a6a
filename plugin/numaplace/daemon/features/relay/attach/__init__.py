"""Attaches numaplace to device plugins that have registered with the kubelet.

To *attach* is to register the plugin's resource with the kubelet a second time. The kubelet calls the newest
endpoint of a resource, so numaplace then gets the calls and forwards them to the plugin.
"""
