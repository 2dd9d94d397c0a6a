"""Reads devices, CPUs and memory from sysfs and procfs. Callers say where these are mounted."""
