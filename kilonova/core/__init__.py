"""Basic types and utilities that all services share: errors, time, ids, logging, NUMA and PCI."""
