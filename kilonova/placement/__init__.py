"""The Placement service: resource providers, inventories, allocations and allocation candidates."""
