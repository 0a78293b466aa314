"""The `kilonova` command and its subcommands, and the console scripts of the services."""
