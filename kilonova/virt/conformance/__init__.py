"""The conformance suite of hypervisor drivers."""
