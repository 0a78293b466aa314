"""Writes the allocations of consumers, checking them against inventories in the database.

`inventories.used` is changed by conditional updates that check capacity and units, so concurrent requests cannot
over-commit an inventory, and no allocations have to be summed.

Locks are taken in this order: consumers by uuid, providers by id (incrementing a provider's generation locks its row
and so its inventories), allocations by primary key, the change log. The net change of each inventory is computed over
all consumers of the request, old allocations subtracted. A request can therefore move everything from one full provider
to another, and it can always lower the use of an over-committed inventory.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Any

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.placement.errors import (
    BadRequest,
    CapacityExceeded,
    ConsumerGenerationConflict,
    ObjectNotFound,
    StateConflict,
)
from kilonova.placement.metrics import CLAIMS
from kilonova.placement.store.change_log import ChangeKind
from kilonova.placement.store.name_tables import NameTables, ensure_consumer_type, is_custom, read_class_ids
from kilonova.placement.store.project_usages import CONSUMERS, Owner
from kilonova.placement.store.schema import allocations, consumers, inventories, resource_classes, resource_providers
from kilonova.placement.store.transactions import Transaction, TransactionRace, Writer, execute_and_count, insert_row


@dataclass(frozen=True, slots=True)
class Claim:
    """The new allocations of one consumer, by provider uuid and resource class, which replace its current ones.

    compare: if true, the consumer must have the given `generation`, or must not exist if `generation` is None.

    If the project, user or consumer type is None, an existing consumer keeps its value.
    """

    consumer: str
    amounts: Mapping[str, Mapping[str, int]]
    project_id: str | None = None
    user_id: str | None = None
    consumer_type: str | None = None
    compare: bool = False
    generation: int | None = None

    @property
    def has_amounts(self) -> bool:
        """Whether any allocations are requested; if not, the consumer is deleted."""
        return any(self.amounts.values())


@dataclass(frozen=True, slots=True)
class IncompleteConsumer:
    """The placeholder project and user for consumers created without them (microversions below 1.8)."""

    project_id: str = "00000000-0000-0000-0000-000000000000"
    user_id: str = "00000000-0000-0000-0000-000000000000"


@dataclass(slots=True)
class _UsageChange:
    """The change that a request makes to one inventory's usage.

    smallest, largest, divisor: minimum, maximum and greatest common divisor of the new amounts, which suffice to check
    min_unit, max_unit and step_size.
    """

    delta: int = 0
    smallest: int = 0
    largest: int = 0
    divisor: int = 0

    def add(self, amount: int) -> None:
        self.delta += amount
        self.smallest = min(self.smallest, amount) if self.smallest else amount
        self.largest = max(self.largest, amount)
        self.divisor = math.gcd(self.divisor, amount)


@dataclass(frozen=True, slots=True)
class _Ids:
    """Database ids: of providers by uuid, of resource classes and consumer types by name."""

    providers: Mapping[str, int]
    classes: Mapping[str, int]
    types: Mapping[str, int]


_NO_IDS = _Ids({}, {}, {})


class _ConsumerExists(Exception):
    """A consumer that was assumed to be new already exists."""


@dataclass(frozen=True, slots=True)
class LockedConsumer:
    """A claim with its locked consumer and that consumer's current allocations.

    consumer_id: None if the consumer does not exist yet.
    inserted: this transaction created the consumer.
    owner: the project, user and type of an existing consumer.
    """

    claim: Claim
    consumer_id: int | None
    allocations: Sequence[Any]
    inserted: bool = False
    owner: Owner | None = None


_LOCK_CONSUMER = (
    sa.select(
        consumers.c.id,
        consumers.c.generation,
        consumers.c.project_id,
        consumers.c.user_id,
        consumers.c.consumer_type_id,
    )
    .where(consumers.c.uuid == sa.bindparam("u"))
    .with_for_update()
)
_UPDATE_CONSUMER = (
    sa.update(consumers)
    .where(consumers.c.id == sa.bindparam("i"))
    .values(
        generation=consumers.c.generation + 1,
        project_id=sa.func.coalesce(sa.bindparam("project", type_=sa.String), consumers.c.project_id),
        user_id=sa.func.coalesce(sa.bindparam("user", type_=sa.String), consumers.c.user_id),
        consumer_type_id=sa.func.coalesce(sa.bindparam("type", type_=sa.Integer), consumers.c.consumer_type_id),
    )
)
_DELETE_CONSUMER = sa.delete(consumers).where(consumers.c.id == sa.bindparam("i"))
_ALLOCATIONS = sa.select(allocations.c.id, allocations.c.provider_id, allocations.c.class_id, allocations.c.used).where(
    allocations.c.consumer_id == sa.bindparam("c")
)
_DELETE_ALLOCATION = sa.delete(allocations).where(allocations.c.id == sa.bindparam("i"))
_INSERT_ALLOCATION = sa.insert(allocations)
_INSERT_CONSUMER = sa.insert(consumers)
_INCREMENT_GENERATION = (
    sa.update(resource_providers)
    .where(
        resource_providers.c.id == sa.bindparam("p"),
        resource_providers.c.uuid == sa.func.coalesce(sa.bindparam("u", type_=sa.String), resource_providers.c.uuid),
    )
    .values(generation=resource_providers.c.generation + 1, updated_at=resource_providers.c.updated_at)
)
_LOCK = sa.select(resource_providers.c.id).where(resource_providers.c.id == sa.bindparam("p")).with_for_update()
_IDS = sa.select(resource_providers.c.uuid, resource_providers.c.id).where(
    resource_providers.c.uuid.in_(sa.bindparam("u", expanding=True))
)
_INVENTORIES = sa.select(inventories, resource_providers.c.uuid).where(
    inventories.c.provider_id == sa.bindparam("p"), resource_providers.c.id == inventories.c.provider_id
)
_CLASS_NAMES = sa.select(resource_classes.c.id, resource_classes.c.name).where(
    resource_classes.c.id.in_(sa.bindparam("ids", expanding=True))
)
_USAGE_STATEMENTS: dict[int, sa.Update] = {}


def write(
    writer: Writer,
    names: NameTables,
    claims: Sequence[Claim],
    *,
    known: Mapping[str, int],
    incomplete: IncompleteConsumer,
) -> None:
    """Replace the allocations of several consumers in one transaction.

    known: cached provider ids by uuid; like `names`, they may be stale.
    incomplete: the placeholder project and user for consumers without them.

    Raises BadRequest for an unknown provider or class, ConsumerGenerationConflict for a stale generation, and
    StateConflict if an inventory is missing, too small, or does not allow the amount.
    """
    attempts = 0

    def work(transaction: Transaction, assume_new: bool) -> None:
        nonlocal attempts
        attempts += 1
        apply(transaction, names, claims, known if attempts == 1 else {}, incomplete, assume_new=assume_new)

    try:
        writer.run(partial(work, assume_new=True))
    except _ConsumerExists:
        writer.run(partial(work, assume_new=False))
    writer.meters.record(CLAIMS, len(claims))


def release(writer: Writer, consumer: str) -> None:
    """Delete a consumer's allocations without checking its generation. Raises ObjectNotFound if it has none."""

    def work(transaction: Transaction) -> None:
        locked = _lock_consumer(transaction, Claim(consumer, {}))
        if not locked.allocations:
            raise ObjectNotFound(f"No allocations for consumer '{consumer}'")
        for provider_id, changes in sorted(_compute_usage_changes([locked], _NO_IDS).items()):
            transaction.connection.execute(_LOCK, {"p": provider_id})
            _change_usage(transaction, provider_id, changes)
        _write_allocations(transaction, locked, _NO_IDS, IncompleteConsumer())

    writer.run(work)


def apply(
    transaction: Transaction,
    names: NameTables,
    claims: Sequence[Claim],
    known: Mapping[str, int],
    incomplete: IncompleteConsumer,
    *,
    assume_new: bool = False,
) -> None:
    """Replace the allocations of several consumers within an existing transaction.

    To keep the lock order, the transaction must do nothing else, or already hold all locks.

    known: cached provider ids by uuid.
    assume_new: insert consumers that are expected to be new without looking them up first; raises _ConsumerExists if
        such a consumer exists.
    """
    ids = _Ids(
        _look_up_providers(transaction, claims, known), _look_up_classes(transaction, claims, names), names.type_ids
    )
    locked = [
        _insert_consumer(transaction, claim, ids, incomplete)
        if assume_new and claim.compare and claim.generation is None and claim.has_amounts
        else _lock_consumer(transaction, claim)
        for claim in _sort_claims(claims)
    ]
    claimed = {id_: uuid for uuid, id_ in ids.providers.items()}
    for provider_id, changes in sorted(_compute_usage_changes(locked, ids).items()):
        if (
            execute_and_count(
                _INCREMENT_GENERATION, transaction.connection, {"p": provider_id, "u": claimed.get(provider_id)}
            )
            != 1
        ):
            raise TransactionRace  # deleted, and maybe created again with another id: the retry looks it up
        _change_usage(transaction, provider_id, changes)
    for consumer in locked:
        _write_allocations(transaction, consumer, ids, incomplete)


def lock_consumers(transaction: Transaction, claims: Sequence[Claim]) -> list[LockedConsumer]:
    """Lock the consumers of the claims, in the order of their uuids, and check their generations."""
    return [_lock_consumer(transaction, claim) for claim in _sort_claims(claims)]


def _sort_claims(claims: Sequence[Claim]) -> list[Claim]:
    return sorted(claims, key=lambda claim: claim.consumer)


def _look_up_providers(transaction: Transaction, claims: Sequence[Claim], known: Mapping[str, int]) -> dict[str, int]:
    requested = {uuid for claim in claims for uuid in claim.amounts}
    id_map = {uuid: known[uuid] for uuid in requested if uuid in known}
    missing = sorted(requested - id_map.keys())
    if missing:
        id_map.update((uuid, id_) for uuid, id_ in transaction.connection.execute(_IDS, {"u": missing}))
    for uuid in missing:
        if uuid not in id_map:
            raise BadRequest(f"Allocation for resource provider '{uuid}' that does not exist.")
    return id_map


def _look_up_classes(transaction: Transaction, claims: Sequence[Claim], names: NameTables) -> dict[str, int]:
    """Return the ids of the requested classes. Only custom ones are queried, since standard ones never change."""
    requested = {name: claim.consumer for claim in claims for amounts in claim.amounts.values() for name in amounts}
    id_map = {name: names.class_ids[name] for name in requested if name in names.class_ids and not is_custom(name)}
    if len(id_map) < len(requested):
        id_map |= read_class_ids(transaction.connection, requested.keys() - id_map.keys())
    for name, consumer in requested.items():
        if name not in id_map:
            start = f"Unable to allocate inventory for consumer {consumer}"
            raise BadRequest(f"{start}: No such resource class {name}.")
    return id_map


def _lock_consumer(transaction: Transaction, claim: Claim) -> LockedConsumer:
    """Lock the consumer, check its generation and read its allocations."""
    row = transaction.connection.execute(_LOCK_CONSUMER, {"u": claim.consumer}).first()
    actual = None if row is None else row.generation
    if claim.compare and claim.generation != actual:
        raise ConsumerGenerationConflict(
            uuid=claim.consumer, given=_format_generation(claim.generation), actual=_format_generation(actual)
        )
    if row is None:
        return LockedConsumer(claim, None, ())
    owner = Owner(row.project_id, row.user_id, row.consumer_type_id or 0)
    return LockedConsumer(claim, row.id, transaction.connection.execute(_ALLOCATIONS, {"c": row.id}).all(), owner=owner)


def _format_generation(generation: int | None) -> str:
    return "null" if generation is None else str(generation)


def _compute_usage_changes(locked: Sequence[LockedConsumer], ids: _Ids) -> dict[int, dict[int, _UsageChange]]:
    """Return the net changes by provider id and class id."""
    changes: dict[int, dict[int, _UsageChange]] = {}
    for consumer in locked:
        for uuid, amounts in consumer.claim.amounts.items():
            by_class = changes.setdefault(ids.providers[uuid], {})
            for name, amount in amounts.items():
                by_class.setdefault(ids.classes[name], _UsageChange()).add(amount)
        for row in consumer.allocations:
            changes.setdefault(row.provider_id, {}).setdefault(row.class_id, _UsageChange()).delta -= row.used
    return changes


def _change_usage(transaction: Transaction, provider_id: int, changes: Mapping[int, _UsageChange]) -> None:
    """Update a provider's used amounts. Raises StateConflict or TransactionRace if an inventory rejects that."""
    parameters: dict[str, object] = {"p": provider_id}
    for n, (class_id, change) in enumerate(sorted(changes.items())):
        parameters |= {f"c{n}": class_id, f"d{n}": change.delta}
        parameters |= {f"l{n}": change.smallest, f"h{n}": change.largest, f"g{n}": change.divisor}
    if execute_and_count(_get_usage_statement(len(changes)), transaction.connection, parameters) != len(changes):
        _raise_reason(transaction, provider_id, changes)
    transaction.touch(provider_id, ChangeKind.USAGE)


def _get_usage_statement(count: int) -> sa.Update:
    """Return the cached conditional UPDATE statement for `count` resource classes."""
    statement = _USAGE_STATEMENTS.get(count)
    if statement is None:
        statement = _USAGE_STATEMENTS[count] = _build_usage_statement(count)
    return statement


def _build_usage_statement(count: int) -> sa.Update:
    table = inventories.c

    def bind(name: str, n: int) -> sa.BindParameter[int]:
        return sa.bindparam(f"{name}{n}", type_=sa.BigInteger)

    allowed = [
        sa.and_(
            table.class_id == bind("c", n),
            sa.or_(bind("d", n) <= 0, table.used + bind("d", n) <= table.capacity),
            sa.or_(
                bind("h", n) == 0,
                sa.and_(
                    bind("l", n) >= table.min_unit, bind("h", n) <= table.max_unit, bind("g", n) % table.step_size == 0
                ),
            ),
        )
        for n in range(count)
    ]
    delta = sa.case(*((table.class_id == bind("c", n), bind("d", n)) for n in range(count)), else_=0)
    return (
        sa.update(inventories)
        .where(table.provider_id == sa.bindparam("p"), sa.or_(*allowed))
        .values(used=table.used + delta, updated_at=table.updated_at)
    )


def _raise_reason(transaction: Transaction, provider_id: int, changes: Mapping[int, _UsageChange]) -> None:
    """Find out why the conditional update matched too few inventories, and raise the corresponding error."""
    rows = {row.class_id: row for row in transaction.connection.execute(_INVENTORIES, {"p": provider_id})}
    uuid = (
        next((row.uuid for row in rows.values()), None)
        or transaction.connection.execute(
            sa.select(resource_providers.c.uuid).where(resource_providers.c.id == provider_id)
        ).scalar_one()
    )
    names = {row.id: row.name for row in transaction.connection.execute(_CLASS_NAMES, {"ids": list(changes)})}
    if len(names) < len(changes):
        raise TransactionRace  # a class was deleted since its id was looked up
    for class_id, change in sorted(changes.items()):
        about = f"'{names[class_id]}' on resource provider '{uuid}'"
        row = rows.get(class_id)
        if row is None:
            raise StateConflict(f"Unable to allocate inventory: Inventory for {about} invalid.")
        broken = change.largest and (
            change.smallest < row.min_unit or change.largest > row.max_unit or change.divisor % row.step_size != 0
        )
        start = f"Unable to allocate inventory: Unable to create allocation for {about}. The requested amount would"
        if broken:
            raise StateConflict(f"{start} violate inventory constraints.")
        if change.delta > 0 and row.used + change.delta > row.capacity:
            raise CapacityExceeded(f"{start} exceed the capacity.")
    raise TransactionRace  # a concurrent change has removed the cause


def _write_allocations(
    transaction: Transaction, consumer: LockedConsumer, ids: _Ids, incomplete: IncompleteConsumer
) -> None:
    """Replace the allocations, and insert, update or delete the consumer."""
    connection, owner = transaction.connection, consumer.owner
    if owner is not None and consumer.allocations:
        _count_usage(transaction, owner, -1, ((row.class_id, row.used) for row in consumer.allocations))
    if consumer.allocations:
        connection.execute(_DELETE_ALLOCATION, [{"i": row.id} for row in consumer.allocations])
    claim, consumer_id = consumer.claim, consumer.consumer_id
    if not claim.has_amounts:
        if consumer_id is not None:
            connection.execute(_DELETE_CONSUMER, {"i": consumer_id})
        return
    if consumer_id is None or owner is None:
        row = _build_consumer_row(transaction, claim, ids, incomplete)
        consumer_id, owner = insert_row(_INSERT_CONSUMER, connection, row), _to_owner(row)
    elif not consumer.inserted:
        type_id = _resolve_type_id(transaction, claim, ids)
        given = {"project": claim.project_id, "user": claim.user_id, "type": type_id}
        connection.execute(_UPDATE_CONSUMER, {"i": consumer_id, **given})
        owner = Owner(
            claim.project_id or owner.project_id, claim.user_id or owner.user_id, type_id or owner.consumer_type_id
        )
    amounts = [(ids.classes[name], used) for by_class in claim.amounts.values() for name, used in by_class.items()]
    _count_usage(transaction, owner, 1, amounts)
    now = clock.utcnow()
    connection.execute(
        _INSERT_ALLOCATION,
        [
            {
                "consumer_id": consumer_id,
                "provider_id": ids.providers[uuid],
                "class_id": ids.classes[name],
                "used": amount,
                "created_at": now,
                "updated_at": now,
            }
            for uuid, amounts in claim.amounts.items()
            for name, amount in amounts.items()
        ],
    )


def _count_usage(transaction: Transaction, owner: Owner, sign: int, amounts: Iterable[tuple[int, int]]) -> None:
    """Add a consumer and its amounts (by class id) to its project's usage, or subtract them if `sign` is -1."""
    for class_id, amount in ((CONSUMERS, 1), *amounts):
        transaction.used[owner, class_id] += sign * amount


def _to_owner(row: Mapping[str, Any]) -> Owner:
    return Owner(row["project_id"], row["user_id"], row["consumer_type_id"] or 0)


def _insert_consumer(
    transaction: Transaction, claim: Claim, ids: _Ids, incomplete: IncompleteConsumer
) -> LockedConsumer:
    """Insert a consumer; its row is locked until the transaction ends."""
    row = _build_consumer_row(transaction, claim, ids, incomplete)
    try:
        key = insert_row(_INSERT_CONSUMER, transaction.connection, row)
    except sa.exc.IntegrityError as error:
        raise _ConsumerExists from error
    return LockedConsumer(claim, key, (), inserted=True, owner=_to_owner(row))


def _build_consumer_row(
    transaction: Transaction, claim: Claim, ids: _Ids, incomplete: IncompleteConsumer
) -> dict[str, Any]:
    """Return the values of a new consumer's row."""
    return {
        "uuid": claim.consumer,
        "project_id": claim.project_id or incomplete.project_id,
        "user_id": claim.user_id or incomplete.user_id,
        "consumer_type_id": _resolve_type_id(transaction, claim, ids),
        "generation": 1,
    }


def _resolve_type_id(transaction: Transaction, claim: Claim, ids: _Ids) -> int | None:
    if claim.consumer_type is None:
        return None
    return ensure_consumer_type(transaction, ids.types, claim.consumer_type)
