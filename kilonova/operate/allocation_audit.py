"""Audits Placement's allocations against the servers in Nova's API, and repairs orphaned and missing ones.

A server and its allocations are not created or deleted at the same moment, so a mismatch may be transient. Each
mismatch is therefore checked again some seconds later. It is repaired only if the consumer's generation is still the
same as in that check.

Consumer types that the compute service does not use are ignored.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import field
from datetime import timedelta
from typing import Final
from urllib.parse import parse_qsl

from kilonova.clients.placement import AllocationRefused, ConsumerConflict, HttpPlacement
from kilonova.clients.rest import Doc
from kilonova.clients.servers import Server, Servers
from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.core.scheduling.request_spec import FlavorSpec, RequestSpec
from kilonova.operate.placement.allocations_by_host import Amount, ConsumerAllocations
from kilonova.operate.placement.integrity_check import Finding
from kilonova.scheduler.plugins import Additions
from kilonova.scheduler.resource_request import to_query

ORPHAN, MISSING, HOST, AMOUNT = "orphan", "missing", "host", "amount"
CHECKS: Final = (ORPHAN, MISSING, HOST, AMOUNT)
_COMPUTE_TYPES: Final = (None, "INSTANCE", "MIGRATION")
_ENDED: Final = frozenset(
    ("completed", "confirmed", "reverted", "cancelled")
)  # "done" (evacuation) still has allocations until the source host has cleaned up
_FAILED: Final = frozenset(("error", "failed"))
_OTHER_RESOURCES: Final = ("pci_passthrough:alias", "accel:device_profile")
_STANDARD_CLASSES: Final = ("VCPU", "MEMORY_MB", "DISK_GB")
_TYPES_SINCE: Final = "1.38"


@dataclass(frozen=True, slots=True)
class Mismatch:
    """A mismatch between a server and its Placement allocations. It may be transient until it is rechecked.

    ended: if the allocations belong to a migration that has ended, that migration's status.
    """

    check: str
    consumer: str
    text: str
    allocations: ConsumerAllocations | None = None
    server: Server | None = None
    ended: str = ""

    @property
    def finding(self) -> Finding:
        """The mismatch between a server and its allocations, as an entry (`Finding`) of the audit's output."""
        noun = "consumer" if self.check == ORPHAN else "server"
        return Finding(self.check, f"{noun} {self.consumer}", self.text)


@dataclass
class FirstPass:
    """The result of the allocation audit's first comparison of all Placement allocations with all servers.

    others: number of consumers that were ignored because compute does not use their type.
    too_new: number of consumers and servers that were created too recently to be checked.
    """

    suspects: list[Mismatch] = field(default_factory=list)
    servers: int = 0
    others: int = 0
    too_new: int = 0


@dataclass(frozen=True, slots=True)
class AllocationAuditor:
    """Compares servers with their Placement allocations, and repairs mismatches.

    age: consumers and servers younger than this are not checked.
    force: also replace allocations that are on another host, or differ from the flavor.
    """

    servers: Servers
    placement: HttpPlacement
    age: timedelta
    force: bool = False

    def find_mismatches(self, pages: Iterable[list[ConsumerAllocations]]) -> FirstPass:
        """Compare all Placement consumers with all servers, and return the unconfirmed mismatches."""
        result = FirstPass()
        servers = self.servers.list_all()
        result.servers = len(servers)
        unknown: dict[str, ConsumerAllocations] = {}
        with_allocations: set[str] = set()
        for allocations in (consumer for page in pages for consumer in page):
            server = servers.get(allocations.consumer)
            if server is not None:
                with_allocations.add(allocations.consumer)
                result.suspects += _compare_allocations(server, allocations)
            elif allocations.consumer_type not in _COMPUTE_TYPES:
                result.others += 1
            elif allocations.age < self.age:
                result.too_new += 1
            else:
                unknown[allocations.consumer] = allocations
        result.suspects += self._find_orphans(unknown)
        for server in servers.values():
            if server.id not in with_allocations and server.settled:
                if self._is_new(server):
                    result.too_new += 1
                else:
                    result.suspects.append(_build_missing_mismatch(server))
        return result

    def confirm(self, suspects: Iterable[Mismatch]) -> Iterator[Mismatch]:
        """Recheck suspected mismatches between servers and allocations; yield those that persist, updated."""
        suspects = list(suspects)
        orphans = {
            suspect.consumer: suspect.allocations
            for suspect in suspects
            if suspect.check == ORPHAN and suspect.allocations
        }
        for suspect in self._find_orphans(orphans):
            assert suspect.allocations is not None
            if (suspect.ended or self.servers.show(suspect.consumer) is None) and self._is_unchanged(
                suspect.allocations
            ):
                yield suspect
        for suspect in suspects:
            if suspect.check == ORPHAN:
                continue
            server = self.servers.show(suspect.consumer)
            if server is None or self._is_moving(server):
                continue
            if suspect.allocations is None:
                if server.settled and not self.placement.get_allocations(server.id)["allocations"]:
                    yield _build_missing_mismatch(server)
            elif self._is_unchanged(suspect.allocations):
                yield from (
                    again for again in _compare_allocations(server, suspect.allocations) if again.check == suspect.check
                )

    def can_repair(self, suspect: Mismatch) -> bool:
        """Return whether `repair` can fix this mismatch automatically."""
        return (self.force or suspect.check in (ORPHAN, MISSING)) and suspect.ended not in _FAILED

    def repair(self, suspect: Mismatch) -> str:
        """Delete orphaned or create missing allocations. Return "" on success, or the reason for not repairing."""
        if suspect.check in (HOST, AMOUNT) and not self.force:
            return "an administrator must decide which is right"
        try:
            return self._release(suspect) if suspect.check == ORPHAN else self._claim(suspect)
        except ConsumerConflict:
            return "it was changed meanwhile"
        except AllocationRefused as error:
            return error.text

    def _is_moving(self, server: Server) -> bool:
        return any(move.status not in _ENDED | _FAILED for move in self.servers.list_migrations(server.id))

    def _is_new(self, server: Server) -> bool:
        return server.created_at is not None and clock.utcnow() - server.created_at < self.age

    def _find_orphans(self, unknown: dict[str, ConsumerAllocations]) -> Iterator[Mismatch]:
        """Yield a mismatch for each consumer that is neither a server nor a migration in progress."""
        remaining = dict(unknown)
        for move in self.servers.list_migrations() if remaining else ():
            allocations = remaining.pop(move.uuid, None)
            if allocations is not None and move.status in _ENDED | _FAILED:
                text = f"held by a migration of server {move.server} that has ended: {move.status}"
                yield Mismatch(ORPHAN, allocations.consumer, text, allocations, ended=move.status)
            if not remaining:
                break
        for allocations in remaining.values():
            yield Mismatch(
                ORPHAN,
                allocations.consumer,
                f"no server has this id, and it holds {_describe(allocations)}",
                allocations,
            )

    def _is_unchanged(self, allocations: ConsumerAllocations) -> bool:
        """Return whether Placement's API shows the same allocations that the audit read from Placement's database.

        A difference means that the allocations have changed since, or that the API uses another database.
        """
        response = self.placement.get_allocations(allocations.consumer)
        current = {uuid: row["resources"] for uuid, row in response["allocations"].items()}
        return current == allocations.by_provider() and response.get("consumer_generation") == allocations.generation

    def _release(self, suspect: Mismatch) -> str:
        allocations = suspect.allocations
        assert allocations is not None
        if suspect.ended in _FAILED:
            return "its migration failed: see where the server is, then delete the allocations by hand"
        self.placement.put_allocations(
            allocations.consumer, {}, allocations.project_id, allocations.user_id, generation=allocations.generation
        )
        return ""

    def _claim(self, suspect: Mismatch) -> str:
        server = suspect.server
        assert server is not None
        amounts = get_expected_amounts(server)
        if amounts is None:
            return "its flavor asks for more than a host's plain resources: migrate or rebuild it"
        providers = [row for row in self.placement.list_providers(name=server.node) if not row["parent_provider_uuid"]]
        if not providers:
            return f"there is no resource provider named {server.node}"
        held = suspect.allocations
        planned = _distribute(amounts, providers[0]["uuid"], server.node, held.amounts if held else ())
        body: Doc = {
            "allocations": {provider: {"resources": resources} for provider, resources in planned.items()},
            "project_id": server.project_id,
            "user_id": server.user_id,
            "consumer_generation": held.generation if held else None,
            "consumer_type": "INSTANCE",
        }
        self.placement.post_allocations({server.id: body}, version=_TYPES_SINCE)
        return ""


def _distribute(needed: dict[str, int], root: str, node: str, held: Iterable[Amount]) -> dict[str, dict[str, int]]:
    """Return a server's new allocations by provider: the `needed` amounts, on its host's provider `root`.

    What it holds on sharing providers and on its host's child providers, such as a port's bandwidth, stays there.
    """
    held, planned = list(held), dict[str, dict[str, int]]()
    if "VCPU" in needed and {amount.resource_class for amount in held} & {"VCPU", "PCPU"} == {"PCPU"}:
        needed = _sum_cpus(needed)  # its image asks for dedicated CPUs
        needed["PCPU"] = needed.pop("VCPU")
    kept = [amount for amount in held if amount.provider != root and (amount.shared or amount.root == node)]
    for amount in kept:
        if amount.resource_class not in (*needed, *_STANDARD_CLASSES):
            planned.setdefault(amount.provider, {})[amount.resource_class] = amount.used
    for name, used in needed.items():
        provider = next((amount.provider for amount in kept if amount.resource_class == name), root)
        planned.setdefault(provider, {})[name] = used
    return planned


def get_expected_amounts(server: Server) -> dict[str, int] | None:
    """Return the amounts by resource class that a server's flavor needs on its host.

    Returns None if the flavor also requests other resources, such as PCI devices or accelerators.
    """
    spec = _build_spec(server)
    if spec is None or any(name in spec.flavor.extra_specs for name in _OTHER_RESOURCES):
        return None
    groups = [(key, value) for key, value in parse_qsl(to_query(spec, Additions())) if key.startswith("resources")]
    return dict(_parse_amounts(groups[0][1])) if len(groups) == 1 and groups[0][0] == "resources" else None


def _build_spec(server: Server) -> RequestSpec | None:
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


def _parse_amounts(text: str) -> Iterator[tuple[str, int]]:
    for part in text.split(","):
        name, _, amount = part.partition(":")
        yield name, int(amount)


def _build_missing_mismatch(server: Server) -> Mismatch:
    return Mismatch(MISSING, server.id, f"on {server.node} but has no allocations", server=server)


def _compare_allocations(server: Server, allocations: ConsumerAllocations) -> Iterator[Mismatch]:
    """Yield a mismatch if a server's allocations are on another host or differ from its flavor."""
    if not server.settled:
        return
    other = sorted({amount.root for amount in allocations.amounts if amount.root != server.node and not amount.shared})
    if other:
        text = f"on {server.node} but has allocations on {', '.join(other)}"
        yield Mismatch(HOST, server.id, text, allocations, server)
        return
    expected = get_expected_amounts(server)
    if expected is None:
        return
    allocated, expected = _sum_cpus(allocations.by_class()), _sum_cpus(expected)
    pairs = {name: (allocated.get(name, 0), expected.get(name, 0)) for name in sorted({*expected, *_STANDARD_CLASSES})}
    differ = [
        f"{actual} {name} but its flavor requires {needed}"
        for name, (actual, needed) in pairs.items()
        if actual != needed
    ]
    if differ:
        yield Mismatch(AMOUNT, server.id, f"holds {', '.join(differ)}", allocations, server)


def _sum_cpus(amounts: dict[str, int]) -> dict[str, int]:
    """Add PCPU to VCPU, because image properties can also decide which of them a server uses."""
    rest = {name: amount for name, amount in amounts.items() if name not in ("VCPU", "PCPU")}
    cpus = amounts.get("VCPU", 0) + amounts.get("PCPU", 0)
    return {"VCPU": cpus, **rest} if cpus else rest


def _describe(allocations: ConsumerAllocations) -> str:
    roots = ", ".join(sorted({amount.root for amount in allocations.amounts}))
    return ", ".join(f"{amount} {name}" for name, amount in sorted(allocations.by_class().items())) + f" of {roots}"
