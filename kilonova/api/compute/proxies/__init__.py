"""Deprecated Compute API resources that proxy to the image, network, volume and bare metal services."""
