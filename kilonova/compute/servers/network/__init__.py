"""The ports, addresses and security groups of servers."""
