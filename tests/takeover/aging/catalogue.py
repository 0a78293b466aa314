"""The table of oddities, and the choice of a combination by a seed."""

from collections.abc import Callable
from dataclasses import dataclass
from importlib import import_module

TOPICS = ("instances", "documents", "interfaces", "volumes", "tasks", "history", "allocations", "hosts", "settings")
_ODDITIES = {}


@dataclass(frozen=True)
class Oddity:
    """Something that an old cloud has, and that Nova operates or at least shows.

    apply: takes a `Server`, or the `OldCloud` if `suits` is None.
    parts: what it changes or relies on. Oddities of one server exclude each other if they share a part; `spec`
    includes `spec.flavor`.
    suits: tells whether a server can have it.
    """

    name: str
    apply: Callable
    parts: tuple[str, ...]
    suits: Callable | None

    def excludes(self, other):
        return any(
            f"{one}.".startswith(f"{two}.") or two.startswith(f"{one}.") for one in self.parts for two in other.parts
        )


def exists(server):
    return not server.deleted and server.row["vm_state"] != "soft-delete"


def is_deleted(server):
    return server.deleted


def is_placed(server):
    return exists(server) and bool(server.host)


def is_active(server):
    return server.row["vm_state"] == "active"


def is_offloaded(server):
    return server.row["vm_state"] == "shelved_offloaded"


def was_launched(server):
    return exists(server) and bool(server.row["launched_at"])


def of_server(parts="", suits=was_launched):
    """Add a function of a server to the table."""

    def add(function):
        name = function.__name__
        assert name not in _ODDITIES, name
        _ODDITIES[name] = Oddity(name, function, (name, *parts.split()), suits)
        return function

    return add


def of_cloud(parts=""):
    """Add a function of the cloud to the table."""
    return of_server(parts, None)


def list_oddities():
    """Return all oddities by name."""
    for topic in TOPICS:
        import_module(f"tests.takeover.aging.oddities.{topic}")
    return dict(sorted(_ODDITIES.items()))


def draw(random):
    """Return the names of a tenth to a third of the oddities, in a random order."""
    names = list(list_oddities())
    return random.sample(names, random.randint(len(names) // 10, len(names) // 3))


def age(cloud, names):
    """Apply each oddity to the cloud or to a random server, unless earlier ones exclude it everywhere.

    Returns the names of the applied ones, each with its server or None.
    """
    oddities, applied = list_oddities(), []
    for oddity in (oddities[name] for name in names):
        subjects = list(filter(oddity.suits, cloud.servers)) if oddity.suits else [None]
        taken = [subject for name, subject in applied if oddity.excludes(oddities[name])]
        if free := [subject for subject in subjects if subject not in taken]:
            subject = cloud.random.choice(free)
            oddity.apply(subject or cloud)
            applied.append((oddity.name, subject))
    return applied
