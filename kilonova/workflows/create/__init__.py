"""The workflows that create servers: `boot` schedules a request, and `build` builds each server."""
