"""The web UI at `/`: its static files and sign-in. For everything else the web UI calls the public APIs."""
