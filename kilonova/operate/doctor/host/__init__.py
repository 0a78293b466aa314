"""The checks that `kilonova doctor` runs on a libvirt host, as root or as the agent's user."""
