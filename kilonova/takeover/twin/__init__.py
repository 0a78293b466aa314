"""Builds the simulated twin of a Nova cloud for `kilonova up --from-nova`. It only reads Nova's databases."""
