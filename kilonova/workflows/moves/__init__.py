"""Workflows that move a server to another host or off its host, and their shared steps.

A move prepares the destination while the server's row still names the source. One transaction, the step `switch`, then
writes the destination into the row. A failure before it rolls the server back to its source. After it, the guest may
run at the destination. In both cases the row is authoritative, and `sync_services` updates the other services to match.
"""
