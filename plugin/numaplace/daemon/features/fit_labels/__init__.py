"""Publishes the *fit labels* on the Node, which tell the scheduler which requests still fit one NUMA node."""
