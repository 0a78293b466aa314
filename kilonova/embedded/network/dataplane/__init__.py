"""The data plane of the embedded network service for QEMU guests. See docs/contributing/internals/guest-networks.md.

The networks are built in the rootless namespace, the user namespace in which the guests run. A cloud with simulated
guests does not import this package.
"""
