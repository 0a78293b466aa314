"""The planner of drains, recoveries and rebalancing: it moves servers in a model of the hosts, and claims nothing."""
