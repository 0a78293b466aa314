"""Minimal built-in implementations of the Keystone, Glance, Neutron and Cinder APIs."""
