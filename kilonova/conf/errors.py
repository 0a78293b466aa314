"""The error for an invalid configuration. This module imports nothing, so that `kilonova --help` stays fast."""


class ConfigError(ValueError):
    """The configuration is invalid. The message is one sentence for the operator, or one on each line."""
