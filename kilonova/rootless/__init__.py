"""The yard: a user namespace in which an ordinary user runs networks, libvirt daemons and guests.

The yard outlives the control plane, which stays outside, and it knows nothing of servers. `client.Yard` is its
interface. docs/decisions/0015-guests-in-a-user-namespace.md explains the design.
"""
