"""The laboratory of `kilonova up`: the API at /lab, which resets, copies, breaks and records a cloud."""
