"""Parts of a long-running process that the daemon and the gate share: logs, supervised tasks, a listener."""
