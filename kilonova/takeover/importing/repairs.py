"""The kinds of repairs that an import makes in its copy, with the responses in which a comparison will see them."""

from __future__ import annotations

from dataclasses import field
from typing import Final

from kilonova.core.data_classes import dataclass
from kilonova.takeover.problems import Repair


@dataclass(frozen=True, slots=True)
class Kind:
    """A kind of repair. fields: glob patterns of what then differs from Nova's responses, separated by spaces."""

    what: str
    fields: str = ""

    def of(self, subject: str, detail: str = "", *, seen_in: str = "") -> Repair:
        """Return a repair. seen_in: its subject in a comparison, such as `hypervisor UUID`, if the fields are there."""
        return Repair(subject, self.what, detail, tuple((seen_in, name) for name in self.fields.split() if seen_in))


_SERVER: Final = "server.server."
_STATE: Final = f"{_SERVER}status {_SERVER}OS-EXT-STS:*_state {_SERVER}progress {_SERVER}fault {_SERVER}addresses*"
_NETWORK: Final = (
    f"{_SERVER}addresses* {_SERVER}security_groups* network_data.json* meta_data.json.devices* ec2/meta-data/*-ipv4"
)
_DISKS: Final = f"{_SERVER}os-extended-volumes:* volumes.* meta_data.json.devices* ec2/meta-data/block-device-mapping/*"

# fmt: off
MAPPING: Final = Kind("A server without a valid mapping is mapped to the cell that has it.", "*")
REQUEST_SPEC: Final = Kind(
    "A missing or damaged request spec is rebuilt from its server.",
    f"{_SERVER}pinned_availability_zone {_SERVER}scheduler_hints*",
)
FLAVOR: Final = Kind("A server's missing copy of its flavor is rebuilt.", "*")
OWNER: Final = Kind("A server's missing owner is taken from its mapping.", f"{_SERVER}user_id {_SERVER}tenant_id")
TEXT: Final = Kind("A null character in a server's text is replaced.", f"{_SERVER}name {_SERVER}description *.name")
NODE: Final = Kind(
    "A server gets the present names of its host and compute node.",
    f"{_SERVER}OS-EXT-SRV-ATTR:host {_SERVER}OS-EXT-SRV-ATTR:hypervisor_hostname {_SERVER}hostId",
)
NO_HOST: Final = Kind("A server whose host no longer exists is copied as it is. It can be evacuated or deleted.")
TASK: Final = Kind("A task that has made no progress for a day, or that Nova cannot end, is ended.", _STATE)
MIGRATION: Final = Kind("A migration that nothing works on is ended.", "migration.status migration.links")
BUILD_REQUEST: Final = Kind("The build request of a server that has a cell is left out.")
PORT_ADDED: Final = Kind("An interface that the info cache lacks is read from Neutron.", _NETWORK)
PORT_REMOVED: Final = Kind("An interface that is repeated, or whose port Neutron does not list, is left out.", _NETWORK)
PORT_REFRESHED: Final = Kind("An interface's outdated binding or addresses are read from Neutron.", _NETWORK)
ATTACHMENT: Final = Kind("A volume's missing or outdated attachment is read from Cinder.", "volumes.volumeAttachments*")
VOLUME_REPEATED: Final = Kind("A second mapping of the same volume is left out.", _DISKS)
VOLUME_FREED: Final = Kind("A volume that neither Cinder nor the guest has attached is left out.", _DISKS)
VOLUME_KEPT: Final = Kind(
    "A volume without an attachment is kept, because the guest may need it. See `kilonova reconcile --pending` after"
    " the switch."
)
DISK: Final = Kind("An ephemeral disk's mapping is corrected from the domain.", _DISKS)
ALLOCATION: Final = Kind("A server without an allocation on its host gets one after `kilonova import finish`.")
FORMER_NODE: Final = Kind("A compute node that no service reports any more is left out.", "hypervisor*")
OTHER_NODE: Final = Kind("A compute node of another hypervisor is kept only for an export.", "hypervisor*")
HOST_MAPPING: Final = Kind("A host that was never discovered is mapped to its cell.", "hypervisor*")
QUOTA: Final = Kind("A quota from before Ocata is moved to the API database.")
POLICY: Final = Kind("A server group without a policy gets soft-anti-affinity.", "group.polic* group.rules*")
# fmt: on


@dataclass
class ServerRepairs:
    """Collects the repairs of one server."""

    uuid: str
    subject: str
    found: list[Repair] = field(default_factory=list)

    def add(self, kind: Kind, detail: str = "", *, seen_in: str = "") -> None:
        """Record a repair. seen_in: its subject in a comparison, unless that is the server."""
        self.found.append(kind.of(self.subject, detail, seen_in=seen_in or f"server {self.uuid}"))

    def has(self, kind: Kind) -> bool:
        """Return whether the server has a repair of a kind."""
        return any(row.what == kind.what for row in self.found)
