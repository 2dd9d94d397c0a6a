"""Pure functions of records: which daemon to ask, which faults to report, and which objects to delete."""
