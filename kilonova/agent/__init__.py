"""The compute agent, Kilonova's nova-compute: it runs commands through a driver and reports its hosts."""
