"""A mechanism driver for Neutron's ML2 that binds every port at once, without agents."""

from neutron_lib.plugins.ml2 import api


class Driver(api.MechanismDriver):
    connectivity = "l2"

    def initialize(self):
        pass

    def bind_port(self, context):
        segment = context.segments_to_bind[0]
        context.set_binding(segment[api.ID], "ovs", {"port_filter": True, "connectivity": "l2"}, status="ACTIVE")
