"""Commands that the chart runs: ``run`` for the daemon, and ``gate`` for the admission webhooks."""
