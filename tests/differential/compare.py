"""Finds the differences between Nova's and Kilonova's normalized results."""

from dataclasses import dataclass

from tests.differential.cases import Case, Request
from tests.differential.notification_diff import align

MISSING = "<missing>"


@dataclass(frozen=True)
class Difference:
    """One value that differs. path: where it is in the result, such as `body.server.name`; `*` is an item of a list."""

    case: Case
    request: Request
    path: str
    nova: object
    kilonova: object

    def __str__(self):
        values = f"Nova {self.nova!r:.300}, Kilonova {self.kilonova!r:.300}"
        return f"{self.case.label}\n    {self.request!s:.400}\n    {self.path}: {values}"


def _get_ids(value):
    """Return the ids of a list of resources, and None for another value."""
    is_resources = isinstance(value, list) and all(isinstance(item, dict) and "id" in item for item in value)
    return [item["id"] for item in value] if is_resources else None


def compare_values(path, nova, kilonova):
    """Yield the path and the two values of each difference between two JSON values."""
    if isinstance(nova, dict) and isinstance(kilonova, dict):
        for key in sorted({*nova, *kilonova}):
            yield from compare_values((*path, key), nova.get(key, MISSING), kilonova.get(key, MISSING))
    elif _get_ids(nova) != _get_ids(kilonova) and None not in (_get_ids(nova), _get_ids(kilonova)):
        yield ".".join((*path, "ids")), _get_ids(nova), _get_ids(kilonova)
    elif isinstance(nova, list) and isinstance(kilonova, list) and len(nova) == len(kilonova):
        for items in zip(nova, kilonova, strict=True):
            yield from compare_values((*path, "*"), *items)
    elif nova != kilonova or type(nova) is not type(kilonova):
        yield ".".join(path), nova, kilonova


def _compare_results(nova, kilonova):
    if "versioned" not in nova:
        yield from compare_values((), nova, kilonova)
        return
    for form in ("versioned", "unversioned"):
        for name, expected, actual in align(nova[form], kilonova[form]):
            if expected and actual:
                yield from compare_values((form, name), expected, actual)
            else:
                yield f"{form}.{name}", "sent" if expected else MISSING, "sent" if actual else MISSING


def compare(case, nova, kilonova):
    """Yield the differences in the results of a case. After a different status, the rest is not comparable."""
    for request, expected, actual in zip(case.requests, nova, kilonova, strict=True):
        if expected["status"] != actual["status"]:
            yield Difference(case, request, "status", expected["status"], actual["status"])
            return
        for found in _compare_results(expected, actual):
            yield Difference(case, request, *found)
