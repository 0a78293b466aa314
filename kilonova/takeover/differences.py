"""Compares two responses field by field, and knows the differences between Nova and Kilonova that are expected."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from fnmatch import fnmatchcase
from typing import Any, Final
from urllib.parse import urlsplit

from kilonova.core import json, states
from kilonova.core.data_classes import dataclass

ABSENT: Final = "(absent)"
REQUEST_ADDRESS: Final = "0.0.0.0"
"""The guest's address in requests to the metadata APIs."""
_SECRET_FIELDS: Final = ("*user_data*", "*user-data*", "*password*", "*vendor_data*", "*.metadata.*", "*.meta.*")
_UNORDERED: Final = (
    "tags", "security_groups", "members", "hosts", "devices", "services", "os-extended-volumes:volumes_attached",
    "volumeAttachments", "interfaceAttachments", "flavor_access", "keypairs",
)  # fmt: skip
_MAX_SHOWN: Final = 80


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
    return str(sorted((key, _get_sort_key(value)) for key, value in item.items()) if isinstance(item, dict) else item)


def _get_resource(link: Any) -> list[str]:
    return urlsplit(str(link)).path.split("/")[-2:]


@dataclass(frozen=True, slots=True)
class Explanation:
    """An expected difference. fields: glob patterns. applies: tests Nova's value and Kilonova's."""

    fields: str
    reason: str
    applies: Callable[[Any, Any], bool] = lambda nova, kilonova: True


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
)


def explain(difference: Difference, accepted: Sequence[str] = ()) -> str | None:
    """Return why a difference is expected, or None. accepted: the operator's glob patterns of fields."""
    for row in EXPLANATIONS:
        matches = any(fnmatchcase(difference.field, pattern) for pattern in row.fields.split())
        if matches and row.applies(difference.nova, difference.kilonova):
            return row.reason
    return "Accepted with --accept." if any(fnmatchcase(difference.field, pattern) for pattern in accepted) else None
