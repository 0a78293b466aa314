"""Builds the image `tiny`, a small Linux, from packages of Debian or Ubuntu. `root/` has the guest's own files."""
