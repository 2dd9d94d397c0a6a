"""Models of GetPreferredAllocation in the vendors' device plugins, with their default settings."""
