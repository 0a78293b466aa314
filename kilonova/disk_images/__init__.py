"""Downloads, validates and converts disk image files, for the libvirt driver and the embedded services."""
