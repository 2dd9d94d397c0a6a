"""The command that checks a node: ``doctor``."""
