"""Chooses the devices for a GetPreferredAllocation request, and gives the reasons.

``preference`` lists the criteria in their order, and ``decide`` is the entry point.
"""
