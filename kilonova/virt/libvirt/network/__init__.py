"""Network interfaces of libvirt guests."""
