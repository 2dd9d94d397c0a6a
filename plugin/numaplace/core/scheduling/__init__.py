"""The *fit labels* of a Node say which requests it can still align. A pod's node affinity matches them.

To *align* a request is to place it on no more NUMA nodes than it needs. ``keys`` describes the labels.
"""
