"""The web page at `/`: its files, and the sign-in. For everything else the page calls the public APIs."""
