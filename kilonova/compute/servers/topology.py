"""The NUMA topology of a server: as assigned by its host or, before that, as requested by flavor and image."""

from __future__ import annotations

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.lookup import FoundServer, get_extra
from kilonova.core.numa.guest_topology import TopologyInvalid, build_guest_topology
from kilonova.core.numa.serialization import load_guest
from kilonova.core.numa.topology import GuestTopology


def get_topology(api: ApiContext, found: FoundServer) -> GuestTopology | None:
    """Return a server's NUMA topology, or None if it has none."""
    text = get_extra(api, found).numa_topology
    if text is not None:
        return load_guest(text)
    server = found.server
    if server.is_imported and server.host and server.launched_at:  # its guest is older than the flavor's topology
        return None
    try:
        extra_specs = server.flavor.get("extra_specs") or {}
        return build_guest_topology(server.vcpus, server.memory_mb, extra_specs, server.image_properties)
    except TopologyInvalid:  # the server was created before topologies were validated
        return None
