"""Builds the networks of the embedded network service for real guests. See docs/internals/guest-networks.md.

They are built in the yard, the user namespace in which the guests run. A cloud with simulated guests does not import
this package.
"""
