"""Compares two responses field by field, and knows the differences between Nova and Kilonova that are expected."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from fnmatch import fnmatchcase
from typing import Any, Final
from urllib.parse import unquote, urlsplit

from kilonova.core import clock, json, states
from kilonova.core.data_classes import dataclass

ABSENT: Final = "(absent)"
REQUEST_ADDRESS: Final = "0.0.0.0"
"""The guest's address in requests to the metadata APIs."""
_SECRET_FIELDS: Final = ("*user_data*", "*user-data*", "*password*", "*vendor_data*", "*.metadata.*", "*.meta.*")
_UNORDERED: Final = (
    "tags", "security_groups", "members", "hosts", "devices", "services", "os-extended-volumes:volumes_attached",
    "volumeAttachments", "interfaceAttachments", "flavor_access", "keypairs",
)  # fmt: skip
_EC2_DISKS: Final = "ec2/meta-data/block-device-mapping/"
_CLOCK_SKEW: Final = 300  # seconds
_MAX_SHOWN: Final = 80
_NOT_SORTED_BY: Final = ("address", "bus", "path", "serial", "vf_trusted", "fingerprint")
"""Keys of a tagged device or a key pair whose values may differ, so that they cannot pair the items of two lists."""
_CHOSEN_KEY: Final = re.compile(
    r"(\.(?:addresses|extra_specs|meta|metadata|properties|public_keys|scheduler_hints)\.).+"
)
_SUBNET_SETTINGS: Final = "Kilonova reads the settings of a subnet from Neutron, and Nova from a cache that may be old."


@dataclass(frozen=True, slots=True)
class Difference:
    """One field whose values differ.

    subject: such as a server's id.
    field: the response's name and the path in it, with dots. An item of a list has no number there.
    """

    subject: str
    field: str
    nova: Any
    kilonova: Any

    def show(self, value: Any) -> str:
        """Return one of the two values for people, unless it may be a user's secret."""
        if value is not ABSENT and any(fnmatchcase(self.field, pattern) for pattern in _SECRET_FIELDS):
            return "(hidden)"
        text = value if value is ABSENT else json.dump_str(value)
        return str(text if len(text) <= _MAX_SHOWN else text[:_MAX_SHOWN] + "…")


def compare(subject: str, field: str, nova: Any, kilonova: Any) -> Iterator[Difference]:
    """Yield the fields of two documents that differ. Links are compared by what they refer to."""
    if isinstance(nova, dict) and isinstance(kilonova, dict):
        for key in sorted(nova.keys() | kilonova.keys()):
            yield from compare(subject, f"{field}.{key}", nova.get(key, ABSENT), kilonova.get(key, ABSENT))
    elif isinstance(nova, list) and isinstance(kilonova, list) and len(nova) == len(kilonova):
        if field.rpartition(".")[2] in _UNORDERED:
            nova, kilonova = (sorted(items, key=_get_sort_key) for items in (nova, kilonova))
        for one, other in zip(nova, kilonova, strict=True):
            yield from compare(subject, field, one, other)
    elif nova != kilonova and not (field.endswith(".href") and _get_resource(nova) == _get_resource(kilonova)):
        yield Difference(subject, field, nova, kilonova)


def _get_sort_key(item: Any) -> str:
    if isinstance(item, dict) and ("bus" in item or "fingerprint" in item):
        item = {key: value for key, value in item.items() if key not in _NOT_SORTED_BY}
    return str(sorted((key, _get_sort_key(value)) for key, value in item.items()) if isinstance(item, dict) else item)


def _get_resource(link: Any) -> list[str]:
    return unquote(urlsplit(str(link)).path).split("/")[-2:]


@dataclass(frozen=True, slots=True)
class Explanation:
    """An expected difference. fields: glob patterns. applies: tests Nova's value and Kilonova's."""

    fields: str
    reason: str
    applies: Callable[[Any, Any], bool] = lambda nova, kilonova: True


def _is_filled_in(nova: Any, kilonova: Any) -> bool:
    return nova is None and not kilonova


def _has_all(*keys: str) -> Callable[[Any, Any], bool]:
    """Return a test whether Kilonova's list has an item for each of Nova's, with the same values for the keys."""

    def applies(nova: Any, kilonova: Any) -> bool:
        if not (isinstance(nova, list) and isinstance(kilonova, list)):
            return False
        theirs, ours = ({tuple(item.get(key) for key in keys) for item in items} for items in (nova, kilonova))
        return len(nova) < len(kilonova) and theirs <= ours

    return applies


EXPLANATIONS: Final = (
    Explanation(
        "server.server.host_status service.state service.updated_at hypervisor.state hypervisor.uptime",
        "No agent reports to the copy yet.",
    ),
    Explanation(
        "server.server.OS-EXT-STS:power_state",
        "A suspended guest has the power state 7, and with Nova 4.",
        lambda nova, kilonova: (nova, kilonova) == (states.SHUTDOWN, states.POWER_SUSPENDED),
    ),
    Explanation(
        "network_data.json.links.mtu",
        "Nova leaves the MTU to a network's DHCP agent, and Kilonova also states it.",
        lambda nova, kilonova: nova is None and isinstance(kilonova, int),
    ),
    Explanation("meta_data.json.random_seed", "It is new in each response."),
    Explanation(
        "ec2/meta-data/ami-manifest-path",
        "Nova has a placeholder, and Kilonova another.",
        lambda _, ours: ours == "(unknown)",
    ),
    Explanation(
        "ec2/meta-data/ami-id ec2/meta-data/placement/availability-zone meta_data.json.availability_zone",
        "The server has none, for which Nova writes None and Kilonova nothing.",
        lambda nova, kilonova: nova in ("None", None) and kilonova == "",
    ),
    Explanation(
        "ec2/meta-data/ami-id ec2/meta-data/kernel-id ec2/meta-data/ramdisk-id",
        "Nova has stored no number for the image in the server's cell, and responds with one from its cache.",
        lambda nova, kilonova: (len(str(nova)), len(str(kilonova))) == (len("ami-") + 8, len("ami-") + 17),
    ),
    Explanation(
        "ec2/meta-data/local-ipv4",
        "The server has no address, and Nova repeats that of the request.",
        lambda *both: both == (REQUEST_ADDRESS, ""),
    ),
    Explanation(
        "meta_data.json.devices",
        "Nova's driver has not stored the server's tagged devices.",
        lambda nova, _: nova == [],
    ),
    Explanation(
        "ec2/meta-data/security-groups",
        "Nova repeats a security group for each port.",
        lambda nova, kilonova: set(str(nova).splitlines()) == set(str(kilonova).splitlines()),
    ),
    Explanation(
        "meta_data.json.devices.bus meta_data.json.devices.address",
        "The agent of the server's host reports the addresses of devices, once it runs.",
        lambda _, kilonova: kilonova == "none",
    ),
    Explanation(
        "meta_data.json.devices.path meta_data.json.devices.serial",
        "Kilonova also has the name of a tagged disk, and omits a serial number that it lacks.",
        lambda nova, kilonova: nova is ABSENT or (nova is None and kilonova is ABSENT),
    ),
    Explanation(
        "server.server.name server.server.config_drive server.server.progress server.server.metadata.*"
        " server.server.fault.message server.server.flavor.swap server.server.flavor.ephemeral"
        " server.server.scheduler_hints server.server.OS-EXT-STS:power_state server.server.OS-EXT-SRV-ATTR:hostname"
        " server.server.OS-EXT-SRV-ATTR:*_id server.server.OS-EXT-SRV-ATTR:launch_index"
        " server.server.os-extended-volumes:volumes_attached.delete_on_termination"
        " volumes.volumeAttachments.delete_on_termination actions.instanceActions.request_id"
        " events.instanceAction.events.host meta_data.json.name meta_data.json.launch_index meta_data.json.meta.*"
        " keys.keypairs.keypair.fingerprint group.name service.forced_down",
        "Nova's row has no value, for which Kilonova has the empty one of the field's type.",
        _is_filled_in,
    ),
    Explanation(
        "ec2/meta-data/reservation-id ec2/meta-data/ami-launch-index",
        "Nova's row has no value, for which Kilonova has the empty one of the field's type.",
        lambda nova, kilonova: nova == "None" and kilonova in ("", "0"),
    ),
    Explanation(
        "actions.instanceActions.updated_at actions.instanceActions.start_time events.instanceAction.updated_at"
        " events.instanceAction.start_time events.instanceAction.events.start_time",
        "Nova's row has no such time, and Kilonova shows that of its creation.",
        lambda nova, kilonova: nova is None and kilonova is not ABSENT,
    ),
    Explanation(
        "server.server.config_drive",
        "Early releases of Nova have stored another word for true.",
        lambda nova, kilonova: bool(nova) and nova is not ABSENT and kilonova == "True",
    ),
    Explanation(
        "events.instanceAction.events.details",
        "Kilonova keeps the first 255 characters.",
        lambda nova, kilonova: isinstance(nova, str) and nova[:255] == kilonova,
    ),
    Explanation(
        "server.server.locked",
        "Nova refuses actions, and shows no lock because its row does not say who has set it.",
        lambda nova, kilonova: nova is False and kilonova is True,
    ),
    Explanation(
        "network_data.json.services* network_data.json.networks.services* network_data.json.networks.routes*",
        _SUBNET_SETTINGS,
    ),
    Explanation(
        "network_data.json.networks.ip_address network_data.json.networks.netmask",
        _SUBNET_SETTINGS,
        lambda nova, kilonova: ABSENT in (nova, kilonova),
    ),
    Explanation("network_data.json.networks.type", _SUBNET_SETTINGS, lambda nova, kilonova: nova[:4] == kilonova[:4]),
    Explanation(
        "network_data.json.networks",
        "Kilonova lists all addresses of a port, and Nova only the first of each IP version.",
        _has_all("link", "network_id"),
    ),
    Explanation("network_data.json.links", "Kilonova also lists ports without an address.", _has_all("vif_id")),
)


def explain(difference: Difference) -> str | None:
    """Return why a difference is expected, or None."""
    for row in EXPLANATIONS:
        matches = any(fnmatchcase(difference.field, pattern) for pattern in row.fields.split())
        if matches and row.applies(difference.nova, difference.kilonova):
            return row.reason
    return None


def explain_by_server(difference: Difference, nova: Mapping[str, Any]) -> str | None:
    """Return why a difference is expected for this server, or None. nova: all its responses about the server."""
    server = nova.get("server", {}).get("server", {})
    if difference.field.startswith("topology.") and server.get("OS-EXT-SRV-ATTR:host", "") is None:
        return "The server has no host. Nova shows the topology that it had, and Kilonova the one that it needs."
    if difference.field == "server.server.updated" and difference.kilonova == server["created"]:
        is_present = str(difference.nova) >= str(clock.iso_z(clock.after(-_CLOCK_SKEW)))
        return "The server was never updated, for which Nova shows the present time." if is_present else None
    if not difference.field.startswith(_EC2_DISKS):
        return None
    names = [value for key, value in nova.items() if key.startswith(_EC2_DISKS)]
    if server.get("OS-EXT-SRV-ATTR:root_device_name", "") is None or "None" in names:
        return "A disk has no device name, for which Nova has a placeholder."
    theirs, ours = (
        set(value)
        if isinstance(value, list)
        else set()
        if value is ABSENT
        else {difference.field.removeprefix(_EC2_DISKS)}
        for value in (difference.nova, difference.kilonova)
    )
    if ours < theirs and theirs - ours <= {"swap", "ephemeral0"}:
        return "Nova also names a swap or ephemeral disk that has no block device mapping."
    return None


@dataclass(frozen=True, slots=True)
class Acceptance:
    """Differences that the operator accepts.

    field: a glob pattern.
    subject: a glob pattern for a subject with or without its kind, such as a server's id; None for all.
    """

    field: str
    subject: str | None = None

    def covers(self, difference: Difference) -> bool:
        """Return whether a difference is accepted."""
        names = (difference.subject, difference.subject.partition(" ")[2])
        is_of_subject = self.subject is None or any(fnmatchcase(name, self.subject) for name in names)
        return is_of_subject and fnmatchcase(difference.field, self.field)


def generalize(field: str) -> str:
    """Return a glob pattern for a field, with `*` in the place of a key that users choose, such as one of metadata."""
    return _CHOSEN_KEY.sub(r"\1*", field, count=1)
