"""The simulated hypervisor driver, which tracks guests without running them."""

from kilonova.core import aliases

aliases.install(globals())
