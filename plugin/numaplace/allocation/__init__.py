"""numaplace as the node's CPU and memory manager: one plan for all that a container or pod requests.

Pure: values in, values out. ``lifecycle`` is the entry point, ``plan`` decides, ``ledger`` has the holdings.
"""
