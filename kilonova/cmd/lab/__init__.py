"""Commands of the lab: reset, snapshots, fault injection and recorded API calls."""
