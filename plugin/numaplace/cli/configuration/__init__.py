"""Commands about configuration files: ``config`` and its subcommands."""
