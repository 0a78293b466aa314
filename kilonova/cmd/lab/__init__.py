"""Commands for testing against a running cloud (the lab): reset, snapshots, faults and recorded API calls."""
