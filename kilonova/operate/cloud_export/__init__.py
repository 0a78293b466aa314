"""Builds a cloud file (`conf.cloud_file`) from what a member can read in any OpenStack cloud.

Only listed attributes are copied. Descriptions, extra specs and most image properties are not: they can hold secrets,
or ask for hardware that simulated hosts lack. Every other attribute that has a value is reported as left out, also one
that this package does not know.
"""
