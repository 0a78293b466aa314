"""Nova's programs, such as `nova-manage` and `nova-compute`, for installers and their units."""
