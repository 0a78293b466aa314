"""Compares the allocations in Placement with the servers in Nova's API.

A server is created after its claim and deleted before its release, so a single comparison proves nothing. Suspects of
the first comparison are therefore checked again one by one some seconds later. A repair requires that the consumer's
generation has not changed since. Consumers whose type is not one of compute's are ignored.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Final
from urllib.parse import parse_qsl

from kilonova.clients.placement import AllocationRefused, ConsumerConflict, HttpPlacement
from kilonova.clients.rest import Doc
from kilonova.clients.servers import Server, Servers
from kilonova.core import clock
from kilonova.core.scheduling.request_spec import FlavorSpec, RequestSpec
from kilonova.operate.placement.allocations_by_host import ConsumerAllocations
from kilonova.operate.placement.integrity_check import Finding
from kilonova.scheduler.plugins import Additions
from kilonova.scheduler.resource_request import to_query

ORPHAN, MISSING, HOST, AMOUNT = "orphan", "missing", "host", "amount"
_COMPUTE_TYPES: Final = (None, "INSTANCE", "MIGRATION")
_ENDED: Final = frozenset(
    ("completed", "confirmed", "reverted", "cancelled")
)  # "done" (evacuation) still has allocations until the source host has cleaned up
_FAILED: Final = frozenset(("error", "failed"))
_OTHER_RESOURCES: Final = ("pci_passthrough:alias", "accel:device_profile")
_ALWAYS: Final = ("VCPU", "MEMORY_MB", "DISK_GB")
_TYPES_SINCE: Final = "1.38"


@dataclass(frozen=True, slots=True)
class Suspect:
    """A possible problem. ended: the status of the migration, if the consumer is a migration that has ended."""

    check: str
    consumer: str
    text: str
    allocations: ConsumerAllocations | None = None
    server: Server | None = None
    ended: str = ""

    @property
    def finding(self) -> Finding:
        """The problem as the report shows it."""
        noun = "consumer" if self.check == ORPHAN else "server"
        return Finding(self.check, f"{noun} {self.consumer}", self.text)


@dataclass
class FirstPass:
    """The result of the first comparison.

    others: number of consumers of other types. too_new: number of consumers and servers that are too new to be checked.
    """

    suspects: list[Suspect] = field(default_factory=list)
    servers: int = 0
    others: int = 0
    too_new: int = 0


@dataclass(frozen=True, slots=True)
class Cloud:
    """The services to compare. age: the minimum age of consumers and servers that are checked."""

    servers: Servers
    placement: HttpPlacement
    age: timedelta

    def find_suspects(self, pages: Iterable[list[ConsumerAllocations]]) -> FirstPass:
        """Compare all consumers with all servers."""
        found = FirstPass()
        known = self.servers.list_all()
        found.servers = len(known)
        unknown: dict[str, ConsumerAllocations] = {}
        with_allocations: set[str] = set()
        for allocations in (one for page in pages for one in page):
            server = known.get(allocations.consumer)
            if server is not None:
                with_allocations.add(allocations.consumer)
                found.suspects += _mismatches(server, allocations)
            elif allocations.consumer_type not in _COMPUTE_TYPES:
                found.others += 1
            elif allocations.age < self.age:
                found.too_new += 1
            else:
                unknown[allocations.consumer] = allocations
        found.suspects += self._orphans(unknown)
        for server in known.values():
            if server.id not in with_allocations and server.settled:
                if self._is_new(server):
                    found.too_new += 1
                else:
                    found.suspects.append(_missing(server))
        return found

    def confirm(self, suspects: Iterable[Suspect]) -> Iterator[Suspect]:
        """Check suspects again, and yield those that remain, with their current state."""
        suspects = list(suspects)
        orphans = {one.consumer: one.allocations for one in suspects if one.check == ORPHAN and one.allocations}
        for one in self._orphans(orphans):
            assert one.allocations is not None
            if (one.ended or self.servers.show(one.consumer) is None) and self._unchanged(one.allocations):
                yield one
        for one in suspects:
            if one.check == ORPHAN:
                continue
            server = self.servers.show(one.consumer)
            if server is None or self._is_moving(server):
                continue
            if one.allocations is None:
                if server.settled and not self.placement.get_allocations(server.id)["allocations"]:
                    yield _missing(server)
            elif self._unchanged(one.allocations):
                yield from (again for again in _mismatches(server, one.allocations) if again.check == one.check)

    def can_repair(self, suspect: Suspect) -> bool:
        """Return whether `repair` supports this problem."""
        return suspect.check in (ORPHAN, MISSING) and suspect.ended not in _FAILED

    def repair(self, suspect: Suspect) -> str:
        """Repair a problem. Returns an empty string, or the reason why it was not repaired."""
        action = {ORPHAN: self._release, MISSING: self._claim}.get(suspect.check)
        if action is None:
            return "an administrator must decide which is right"
        try:
            return action(suspect)
        except ConsumerConflict:
            return "it was changed meanwhile"
        except AllocationRefused as error:
            return error.text

    def _is_moving(self, server: Server) -> bool:
        return any(move.status not in _ENDED | _FAILED for move in self.servers.list_migrations(server.id))

    def _is_new(self, server: Server) -> bool:
        return server.created_at is not None and clock.utcnow() - server.created_at < self.age

    def _orphans(self, unknown: dict[str, ConsumerAllocations]) -> Iterator[Suspect]:
        """Consumers that are neither a server nor a migration in progress."""
        left = dict(unknown)
        for move in self.servers.list_migrations() if left else ():
            allocations = left.pop(move.uuid, None)
            if allocations is not None and move.status in _ENDED | _FAILED:
                text = f"held by a migration of server {move.server} that has ended: {move.status}"
                yield Suspect(ORPHAN, allocations.consumer, text, allocations, ended=move.status)
            if not left:
                break
        for allocations in left.values():
            yield Suspect(
                ORPHAN,
                allocations.consumer,
                f"no server has this id, and it holds {_describe(allocations)}",
                allocations,
            )

    def _unchanged(self, allocations: ConsumerAllocations) -> bool:
        """Return whether Placement's API returns the allocations that were read from the database.

        If not, they have changed, or the API uses another database.
        """
        found = self.placement.get_allocations(allocations.consumer)
        held = {uuid: row["resources"] for uuid, row in found["allocations"].items()}
        return held == allocations.by_provider() and found.get("consumer_generation") == allocations.generation

    def _release(self, suspect: Suspect) -> str:
        allocations = suspect.allocations
        assert allocations is not None
        if suspect.ended in _FAILED:
            return "its migration failed: see where the server is, then delete the allocations by hand"
        self.placement.put_allocations(
            allocations.consumer, {}, allocations.project_id, allocations.user_id, generation=allocations.generation
        )
        return ""

    def _claim(self, suspect: Suspect) -> str:
        server = suspect.server
        assert server is not None
        wanted = expected_amounts(server)
        if wanted is None:
            return "its flavor asks for more than a host's plain resources: migrate or rebuild it"
        found = [row for row in self.placement.list_providers(name=server.node) if not row["parent_provider_uuid"]]
        if not found:
            return f"there is no resource provider named {server.node}"
        body: Doc = {
            "allocations": {found[0]["uuid"]: {"resources": wanted}},
            "project_id": server.project_id,
            "user_id": server.user_id,
            "consumer_generation": None,
            "consumer_type": "INSTANCE",
        }
        self.placement.post_allocations({server.id: body}, version=_TYPES_SINCE)
        return ""


def expected_amounts(server: Server) -> dict[str, int] | None:
    """The amounts by class that a server's flavor requests from its host; None if it requests other resources too."""
    spec = _spec(server)
    if spec is None or any(name in spec.flavor.extra_specs for name in _OTHER_RESOURCES):
        return None
    groups = [(key, value) for key, value in parse_qsl(to_query(spec, Additions())) if key.startswith("resources")]
    return dict(_amounts(groups[0][1])) if len(groups) == 1 and groups[0][0] == "resources" else None


def _spec(server: Server) -> RequestSpec | None:
    size = server.size
    if size is None or size.extra_specs is None:
        return None
    flavor = FlavorSpec(
        id=0,
        flavorid="",
        name=size.name,
        memory_mb=size.ram,
        vcpus=size.vcpus,
        root_gb=size.disk,
        ephemeral_gb=size.ephemeral,
        swap=size.swap,
        extra_specs=dict(size.extra_specs),
    )
    return RequestSpec(server.project_id, server.user_id, flavor, is_bfv=server.from_volume)


def _amounts(text: str) -> Iterator[tuple[str, int]]:
    for part in text.split(","):
        name, _, amount = part.partition(":")
        yield name, int(amount)


def _missing(server: Server) -> Suspect:
    return Suspect(MISSING, server.id, f"on {server.node} but has no allocations", server=server)


def _mismatches(server: Server, allocations: ConsumerAllocations) -> Iterator[Suspect]:
    """Allocations of a server that are from another host or differ from its flavor."""
    if not server.settled:
        return
    other = sorted({amount.root for amount in allocations.amounts if amount.root != server.node and not amount.shared})
    if other:
        text = f"on {server.node} but has allocations on {', '.join(other)}"
        yield Suspect(HOST, server.id, text, allocations, server)
        return
    wanted = expected_amounts(server)
    if wanted is None:
        return
    held, wanted = _sum_cpus(allocations.by_class()), _sum_cpus(wanted)
    pairs = {name: (held.get(name, 0), wanted.get(name, 0)) for name in sorted({*wanted, *_ALWAYS})}
    differ = [f"{has} {name} but its flavor requires {asked}" for name, (has, asked) in pairs.items() if has != asked]
    if differ:
        yield Suspect(AMOUNT, server.id, f"holds {', '.join(differ)}", allocations, server)


def _sum_cpus(amounts: dict[str, int]) -> dict[str, int]:
    """Add PCPU to VCPU, because image properties can also decide which of them a server uses."""
    rest = {name: amount for name, amount in amounts.items() if name not in ("VCPU", "PCPU")}
    cpus = amounts.get("VCPU", 0) + amounts.get("PCPU", 0)
    return {"VCPU": cpus, **rest} if cpus else rest


def _describe(allocations: ConsumerAllocations) -> str:
    roots = ", ".join(sorted({amount.root for amount in allocations.amounts}))
    return ", ".join(f"{amount} {name}" for name, amount in sorted(allocations.by_class().items())) + f" of {roots}"
