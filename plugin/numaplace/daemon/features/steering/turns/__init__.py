"""Steering (``core.steering``) with the binding gate, a webhook that announces pods before binding."""
