"""The scheduler service: selects hosts for servers with filters and weighers, and claims them in Placement."""
