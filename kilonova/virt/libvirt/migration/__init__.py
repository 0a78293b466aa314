"""Live and cold migration of libvirt guests."""
