"""Notifications about servers and other resources. Names, fields and version numbers are those of Nova 34."""
