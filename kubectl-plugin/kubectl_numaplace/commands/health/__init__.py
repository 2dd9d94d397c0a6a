"""``doctor`` and ``support``. Each daemon checks its node, and the plugin checks that daemons can run."""
