"""Commands that start, stop and back up an all-in-one cloud on this machine."""
