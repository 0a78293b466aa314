"""Local disks in a Ceph pool (`[libvirt] images_type = rbd`), as RBD images with Nova's names: `SERVER_DISK`."""
