"""The lab API of `kilonova up` at /lab: reset, snapshots, temporary clouds, fault injection and call recording."""
