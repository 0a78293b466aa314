"""The embedded network service, with Neutron's v2.0 API."""
