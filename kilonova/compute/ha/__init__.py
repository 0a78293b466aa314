"""High availability: which servers are protected, where fencing is enabled, and the recoveries of failed hosts."""
