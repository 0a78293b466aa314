"""Builds `tiny`, a small Linux guest image, from Debian or Ubuntu packages. `root/` holds the guest's own files."""
