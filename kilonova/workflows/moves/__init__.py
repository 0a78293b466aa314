"""Workflows that move a server to another host or off its host, and their shared steps.

A move first prepares the destination, while the server's database row still names the source. The step `switch` then
writes the destination into the row in one transaction. A failure before that step rolls the server back to its source;
only after it may the guest run at the destination. The row is always authoritative, and `sync_services` updates the
other services to match.
"""
