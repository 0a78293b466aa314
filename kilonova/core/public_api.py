"""The declaration of the public Python API: names that other packages may import, and entry-point groups.

Everything else in `kilonova` is internal. docs/reference/python-api.md is generated from this declaration, and
tests/upgrade/test_interfaces.py compares it with each release. A public name that is renamed or moved keeps its former
name in `core.aliases`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

FILTERS: Final = "kilonova.scheduler.filters"
WEIGHERS: Final = "kilonova.scheduler.weighers"
REQUEST_FILTERS: Final = "kilonova.scheduler.request_filters"
DRIVERS: Final = "kilonova.drivers"

ALL: Final = ()
"""Every name that the module defines and that does not begin with an underscore; its `__all__` if it has one."""


class Area(NamedTuple):
    """One part of the public Python API.

    manual: path of its documentation page under docs/.
    modules: the public names of each module.
    """

    title: str
    manual: str
    entry_point_groups: tuple[str, ...]
    modules: Mapping[str, tuple[str, ...]]


AREAS: Final = (
    Area(
        "Scheduler plug-ins",
        "contributing/scheduler-plugins.md",
        (FILTERS, WEIGHERS, REQUEST_FILTERS),
        {
            "kilonova.plugins.scheduler": ALL,
            "kilonova.scheduler.plugins": ALL,
            "kilonova.scheduler.request": ALL,
            "kilonova.scheduler.host_state": ALL,
            "kilonova.scheduler.verdict": ALL,
            "kilonova.core.scheduling.errors": ALL,
            # the types of the fields of requests and host states
            "kilonova.core.scheduling.request_spec": ALL,
            "kilonova.scheduler.settings": ("SchedulerSettings",),
            "kilonova.db.queries.host_states": ("AggregateRow", "HostRow"),
            # what the built-in plug-ins use, which serve as examples
            "kilonova.scheduler.aggregate_values": ALL,
            "kilonova.scheduler.attributes": ALL,
            "kilonova.scheduler.guest_features": ALL,
            "kilonova.scheduler.operators": ALL,
            "kilonova.scheduler.resource_request": ("requested_traits",),
            "kilonova.scheduler.topology": ALL,
            "kilonova.core.scheduling.group_policy": ALL,
            "kilonova.core.scheduling.host_fit": ALL,
            "kilonova.core.image_properties": ("PRESENT_NAMES",),
            "kilonova.core.json": ("loads",),
            "kilonova.core.numa.fit": ("Misfit",),
            "kilonova.core.numa.topology": ("GuestTopology", "HostCell", "HostTopology", "Limits"),
            "kilonova.core.pci.pools": ("NoDevice", "Pool"),
            "kilonova.core.pci.requests": ("PciRequest",),
        },
    ),
    Area(
        "Drivers",
        "contributing/drivers.md",
        (DRIVERS,),
        {
            "kilonova.plugins.driver": ALL,
            "kilonova.virt.driver": ALL,
            "kilonova.virt.host": ALL,
            "kilonova.virt.live_migration": ALL,
            "kilonova.virt.conformance": ("DriverHarness", "Skipped", "RULES", "Rule"),
            "kilonova.virt.simulated.driver": ("SimulatedDriver",),
            "kilonova.virt.simulated.settings": ("SimulatedSettings",),
            "kilonova.bus.guest": ALL,
            "kilonova.bus.consoles": ALL,
            "kilonova.bus.diagnostics": ALL,
            "kilonova.bus.live_migration": ALL,
            "kilonova.core.errors": ALL,
            "kilonova.core.image_data": ("ImageData",),
            "kilonova.core.pci.devices": ("PciDevice",),
            "kilonova.core.phases": ALL,
        },
    ),
    Area(
        "pytest plugin",
        "testing/pytest-plugin.md",
        (),
        {"kilonova.testing.plugin": ALL, "kilonova.testing.lab": ALL, "kilonova.testing.process": ALL},
    ),
    Area(
        "WSGI applications",
        "deploy/wsgi.md",
        (),
        {f"kilonova.wsgi.{service}": ("application",) for service in ("compute", "placement", "metadata")},
    ),
)
