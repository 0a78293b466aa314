"""The kinds of obstacles to an import, with their remedies. The manual lists them by these names."""

from __future__ import annotations

from typing import Final

from kilonova.core.data_classes import dataclass
from kilonova.takeover.problems import DAMAGED, LEAVE_OUT, LEFTOVER, REPAIR, Obstacle


@dataclass(frozen=True, slots=True)
class Kind:
    """A kind of obstacle. remedy: the same for all, so that a report can group them; empty if each has its own."""

    name: str
    remedy: str = ""

    def of(self, subject: str, problem: str, remedy: str = "") -> Obstacle:
        """Return an obstacle of this kind."""
        return Obstacle(subject, problem, remedy or self.remedy, self.name == LEFTOVER, self.name)


_OR_SET_ASIDE: Final = "Or name its host with --set-aside."
_IF_DOWN: Final = "If that fails, run `openstack server set --state active`."

TASK: Final = Kind("task", "Wait until it has ended. If it is stuck, end it with `openstack server set --state error`.")
BUILD: Final = Kind("build", "Wait until it is built, or delete it.")
RESIZE: Final = Kind("resize", f"Confirm or revert the resize. {_IF_DOWN}")
RESCUE: Final = Kind("rescue", f"Unrescue it. {_IF_DOWN}")
STATE: Final = Kind("state", "Run `openstack server set --state active`, or `--state error` if it has no guest.")
PORT_BINDING: Final = Kind(
    "port_binding",
    "Start Neutron's agent on the server's host, and bind the port with `openstack port set --host HOST PORT`. "
    + _OR_SET_ASIDE,
)
HARDWARE: Final = Kind(
    "hardware",
    "Resize it to another flavor, or stop it, change the property with `nova-manage image_property set`, and start it. "
    f"If Nova refuses to stop it, first run `openstack server set --state active`. {_OR_SET_ASIDE}",
)
ENCRYPTED_DISKS: Final = Kind("encrypted_disks", f"Move its data to a new server with plain disks. {_OR_SET_ASIDE}")
HYPERVISOR: Final = Kind(
    "hypervisor", "Name the host with --set-aside. Its servers stay visible, and Kilonova does not operate them."
)
HOST_CHECK: Final = Kind(
    "host_check", "Run `kilonova import host --dry-run` on the host, or name the host with --set-aside."
)
GUEST: Final = Kind("guest")
OPTION: Final = Kind("option")
COMPARISON: Final = Kind("comparison")
RUNNING: Final = Kind("running")
HOST: Final = Kind("host")
CONFLICT: Final = Kind("conflict")
PLACEMENT: Final = Kind("placement", "Run `kilonova placement import` for details.")
UNUSED: Final = Kind(LEFTOVER, LEAVE_OUT)

KINDS: Final = {
    kind.name: kind
    for kind in (
        TASK, BUILD, RESIZE, RESCUE, STATE, PORT_BINDING, HARDWARE, ENCRYPTED_DISKS, HYPERVISOR, HOST_CHECK, GUEST,
        OPTION, COMPARISON, RUNNING, HOST, CONFLICT, PLACEMENT, UNUSED, Kind(DAMAGED, REPAIR),
    )
}  # fmt: skip

OF_WHOLE_CLOUD: Final = (OPTION.name, DAMAGED)
"""The kinds that keep a cloud from being shared with Nova. The others concern the handover of one host."""
