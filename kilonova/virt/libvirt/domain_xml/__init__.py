"""Builds and reads the domain XML of guests."""
