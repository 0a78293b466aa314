"""The libvirt driver: guests under QEMU and KVM. `driver` has the class; `docs/extend/drivers.md` explains the rest."""
