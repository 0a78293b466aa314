"""The operations behind the Compute API, independent of HTTP: flavors, hosts, quotas, servers and more."""
