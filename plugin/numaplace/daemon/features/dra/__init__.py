"""Locates the devices of pods' ResourceClaims, so that placement and reports take them into account."""
