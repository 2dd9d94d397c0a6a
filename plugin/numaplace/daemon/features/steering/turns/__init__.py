"""Steers each pod that the binding gate announces, in the pod's *turn* (``core.steering``)."""
