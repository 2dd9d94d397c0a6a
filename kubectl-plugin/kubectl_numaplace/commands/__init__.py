"""A module for each group of commands. A command takes a ``Session``, and returns its exit code."""
