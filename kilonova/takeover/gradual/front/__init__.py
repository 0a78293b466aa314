"""The layer in front of Kilonova's APIs, which sends each request to the side that it concerns."""
