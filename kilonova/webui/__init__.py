"""The web UI at `/`: its static files and sessions. For everything else the web UI calls the public APIs."""
