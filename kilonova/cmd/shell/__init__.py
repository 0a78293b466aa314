"""Commands that integrate `kilonova` with the shell."""
