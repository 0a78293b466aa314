"""Storage of libvirt guests: local disks, the image cache, volumes, shares and snapshots."""
