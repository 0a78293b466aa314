"""A libvirt host: the connection to its daemon, its events, hardware and resources."""
