"""Responds to GetPreferredAllocation within a deadline, from the node's live state.

``decider`` has the steps of a decision. It uses ``waiting`` for the node's state, ``cpus`` for the
container's exclusive CPUs, ``vendor_calls`` for other device plugins, and ``recording`` after the response.
"""
