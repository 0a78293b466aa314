"""The data of the scheduler benchmark: hosts in the cell and Placement databases, ten zones, traits and flavors."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from itertools import cycle
from pathlib import Path
from typing import Any

import sqlalchemy as sa

from kilonova.cells import group_hosts
from kilonova.clients.placement import HttpPlacement
from kilonova.clients.rest import FixedToken, RestClient
from kilonova.core import clock, ids
from kilonova.core.context import Context
from kilonova.core.scheduling.request_spec import FlavorSpec, RequestSpec
from kilonova.db import api_schema
from kilonova.http.transport import WsgiTransport
from kilonova.placement.app import make_app
from kilonova.placement.store import schema
from kilonova.placement.store.db_sync import prepare
from kilonova.scheduler.settings import DEFAULT_FILTERS
from kilonova.sql.engine import Database
from tests.scheduler.fake_cloud import Cloud, Provider, build_request_spec

ZONES = 10
TRAIT = "HW_CPU_X86_AVX512F"
SIZES = {"vcpus": 64, "memory_mb": 262144, "local_gb": 4000}
CHUNK = 2000
MEMBERS = 9
"""Number of servers that a group already has. The default quota allows ten."""
POLICIES = {"anti-affinity": MEMBERS, "soft-anti-affinity": MEMBERS, "affinity": 1, "soft-affinity": 2}
"""The number of hosts that these members are on, by the group's policy."""

FLAVORS = tuple(
    FlavorSpec(id=number, flavorid=str(number), name=f"f{number}", memory_mb=memory, vcpus=vcpus, root_gb=disk)
    for number, (vcpus, memory, disk) in enumerate(((1, 1024, 10), (2, 4096, 20), (4, 8192, 40), (8, 32768, 80)), 1)
)
WITH_TRAIT = FlavorSpec(
    id=9, flavorid="9", name="avx", memory_mb=4096, vcpus=2, root_gb=20, extra_specs={f"trait:{TRAIT}": "required"}
)
CONFINED = FlavorSpec(
    id=8,
    flavorid="8",
    name="ssd",
    memory_mb=4096,
    vcpus=2,
    root_gb=20,
    extra_specs={"aggregate_instance_extra_specs:ssd": "true"},
)


@dataclass(frozen=True)
class RequestKind:
    """A kind of scheduling request to benchmark. spec: returns the next request spec. options: scheduler settings."""

    spec: Callable[[Cloud], RequestSpec]
    options: Mapping[str, Any] = field(default_factory=dict)


def build_request_kinds() -> dict[str, RequestKind]:
    """Return the kinds of request by name: mixed flavors, zones with aggregate filters, server groups, and a trait."""
    flavors, zones = cycle(FLAVORS), cycle(range(ZONES))
    aggregates = (*DEFAULT_FILTERS, "AggregateInstanceExtraSpecsFilter", "NectarAggregateMultiTenancyIsolation")
    return {
        "plain": RequestKind(lambda _: build_request_spec(next(flavors))),
        "aggregates": RequestKind(
            lambda _: build_request_spec(CONFINED, availability_zone=f"zone-{next(zones)}"),
            {"enabled_filters": aggregates},
        ),
        **{policy: RequestKind(partial(_build_member_spec, policy, flavors)) for policy in POLICIES},
        "traits": RequestKind(lambda _: build_request_spec(WITH_TRAIT)),
    }


def _build_member_spec(policy: str, flavors: Iterator[FlavorSpec], cloud: Cloud) -> RequestSpec:
    """Create a server group with `MEMBERS` members on random hosts, and return the request spec of one more."""
    group, used = cloud.add_group(policy), POLICIES[policy]
    hosts = cycle(ids.shuffled(range(len(cloud.placement.providers)))[:used])
    group_hosts.reserve(cloud, group.uuid, {ids.new_uuid(): f"h{next(hosts)}" for _ in range(MEMBERS)})
    return build_request_spec(next(flavors), group=group)


@dataclass
class Region:
    """The databases and the Placement client on which a benchmarked scheduler runs."""

    cloud: Cloud
    client: HttpPlacement
    database: Database

    def close(self) -> None:
        """Close the databases."""
        self.cloud.close()
        self.database.dispose()


def create_region(directory: Path, hosts: int) -> Region:
    """Create a region with `hosts` hosts, each in one of ten zones. Every second host has `TRAIT`."""
    database = Database(f"sqlite:///{directory}/placement.db")
    prepare(database)
    cloud = Cloud(directory)
    names = [f"h{number}" for number in range(hosts)]
    for start in range(0, hosts, CHUNK):
        cloud.add_hosts(*names[start : start + CHUNK], **SIZES)
    providers = list(cloud.placement.providers.values())
    for zone in range(ZONES):
        metadata = {"availability_zone": f"zone-{zone}", "ssd": "true", "cpu_weight_multiplier": "1.5"}
        _add_aggregate(cloud, f"zone-{zone}", names[zone::ZONES], providers[zone::ZONES], metadata)
    for provider in providers[::2]:
        provider.traits.add(TRAIT)
    _insert_providers(database, providers)
    return Region(cloud, _build_placement_client(database), database)


def _add_aggregate(
    cloud: Cloud, name: str, hosts: list[str], providers: list[Provider], metadata: dict[str, str]
) -> None:
    uuid = cloud.add_aggregate(name, (), **metadata)
    table = api_schema.aggregates.c
    with cloud.api.write() as connection:
        key = connection.execute(sa.select(table.id).where(table.uuid == uuid)).scalar()
        rows = [{"aggregate_id": key, "host": host} for host in hosts]
        if rows:
            connection.execute(api_schema.aggregate_hosts.insert(), rows)
    for provider in providers:
        provider.aggregates.add(uuid)


def _insert_providers(database: Database, providers: list[Provider]) -> None:
    """Insert the providers directly into Placement's tables; through the API 100,000 would take minutes."""
    now = clock.utcnow()
    stamps = {"created_at": now, "updated_at": now}
    ratios = {"VCPU": 4}
    with database.write() as connection:
        classes = {row.name: row.id for row in connection.execute(sa.select(schema.resource_classes))}
        traits = {row.name: row.id for row in connection.execute(sa.select(schema.traits))}
        for start in range(0, len(providers), CHUNK):
            batch = list(enumerate(providers[start : start + CHUNK], start + 1))
            connection.execute(
                sa.insert(schema.resource_providers),
                [
                    {
                        "id": n,
                        "uuid": provider.uuid,
                        "name": provider.uuid,
                        "generation": 1,
                        "root_id": n,
                        "parent_id": None,
                        **stamps,
                    }
                    for n, provider in batch
                ],
            )
            connection.execute(
                sa.insert(schema.inventories),
                [
                    {
                        "provider_id": n,
                        "class_id": classes[name],
                        "total": total // ratios.get(name, 1),
                        "reserved": 0,
                        "min_unit": 1,
                        "max_unit": total,
                        "step_size": 1,
                        "allocation_ratio": float(ratios.get(name, 1)),
                        "capacity": total,
                        "used": 0,
                        **stamps,
                    }
                    for n, provider in batch
                    for name, total in provider.capacity.items()
                ],
            )
            connection.execute(
                sa.insert(schema.provider_traits),
                [{"provider_id": n, "trait_id": traits[name]} for n, provider in batch for name in provider.traits],
            )
            connection.execute(
                sa.insert(schema.provider_aggregates),
                [{"provider_id": n, "aggregate": name} for n, provider in batch for name in provider.aggregates],
            )


def _build_placement_client(database: Database) -> HttpPlacement:
    app = make_app(database)

    def as_admin(environ: dict[str, Any], start_response: Any) -> Any:
        environ["kilonova.context"] = Context(overwrite=False, roles=["admin"], project_id="p", user_id="u")
        return app(environ, start_response)

    rest = RestClient("placement", "http://here", WsgiTransport(as_admin), FixedToken("t"), microversion="placement")
    return HttpPlacement(rest)
