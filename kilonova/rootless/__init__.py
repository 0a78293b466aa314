"""The rootless namespace: a user namespace in which an ordinary user runs networks, libvirt and guests.

The control plane runs outside the namespace, and the namespace outlives it. This package knows nothing of Nova servers.
Its interface is `client.RootlessNamespace`. docs/contributing/decisions/0015-guests-in-a-user-namespace.md explains the
design.
"""
