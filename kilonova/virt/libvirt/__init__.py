"""The libvirt driver for QEMU and KVM guests. The class is in `driver`; see `docs/contributing/drivers.md`."""
