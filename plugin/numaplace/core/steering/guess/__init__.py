"""Steering without the binding gate, where the next pod is unknown and has to be guessed.

Steering publishes some free devices without topology (the *withheld set*), so that the kubelet prefers other
NUMA nodes. The binding gate is the webhook that would announce each pod (``core.steering``). Without it, the
withheld set must suit every request that may arrive next.
"""
