"""The placement logic. It does no I/O or logging, and uses no clock or event loop.

A function that needs the current time takes it as an argument.
"""
