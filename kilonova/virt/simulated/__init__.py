"""The simulated hypervisor driver, which tracks guests without running them."""
