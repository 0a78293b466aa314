"""A pytest plugin for other projects that gives each test its own Kilonova cloud."""
