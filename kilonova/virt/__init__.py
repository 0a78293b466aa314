"""Hypervisor drivers: their protocols, the libvirt and simulated drivers, and a conformance suite."""
