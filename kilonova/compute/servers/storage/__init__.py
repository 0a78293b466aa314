"""The block devices, volumes and shares of servers."""
