"""Explains why a node rejects a pod, and finds changed requests or evictions that would get it admitted."""
