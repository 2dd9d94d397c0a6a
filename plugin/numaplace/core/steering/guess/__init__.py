"""Steering without the binding gate, where the next pod is unknown and has to be guessed.

Steering publishes some free devices without topology (the *withheld set*), so that the kubelet prefers other
NUMA nodes. Here that set must suit every request that may arrive next.
"""
