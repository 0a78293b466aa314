"""The rootless namespace: a user namespace in which an ordinary user runs networks, libvirt and guests.

It outlives the control plane, which stays outside, and it knows nothing of servers. Its interface is
`client.RootlessNamespace`. docs/contributing/decisions/0015-guests-in-a-user-namespace.md explains the design.
"""
