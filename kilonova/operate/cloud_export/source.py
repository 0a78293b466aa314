"""The cloud that is copied: requests to it, and the record of what the copy lacks."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable
from typing import Any, Final
from urllib.parse import parse_qsl, urlsplit

from keystoneauth1.exceptions import ClientException, EndpointNotFound
from openstack.exceptions import SDKException, ServiceDisabledException, raise_from_response

from kilonova.core.errors import Unavailable
from kilonova.core.escaping import to_printable

Entry = dict[str, Any]
_BOOKKEEPING: Final = frozenset(
    ("id", "name", "links", "status", "created_at", "updated_at", "revision_number", "project_id", "tenant_id")
)


class CloudUnreadable(Unavailable):
    code, message = "cloud_unreadable", "The cloud's {what} cannot be read: {reason}."


def prune(entry: Entry) -> Entry:
    """Return an entry without its empty values and zeros."""
    return {name: value for name, value in entry.items() if value}


def get_changed(resource: Entry, **defaults: Any) -> Entry:
    """Return those of a resource's attributes that differ from these defaults."""
    return {name: resource[name] for name, default in defaults.items() if resource.get(name) not in (None, default)}


def get_label(resource: Entry) -> str:
    """Return a resource's name in one line, or else its id."""
    return " ".join((resource.get("name") or "").splitlines()).strip() or str(resource["id"])


def sort_by_name(entries: Iterable[Entry]) -> list[Entry]:
    """Return the entries in the order of their names and ids."""
    return sorted(entries, key=lambda entry: (entry["name"], entry.get("id", "")))


class Source:
    """A project's view of a cloud. cloud: a connection of openstacksdk."""

    def __init__(self, cloud: Any) -> None:
        self.cloud = cloud
        self.project_id = self.project_name = ""
        self._warnings: list[str] = []
        self._omitted: dict[tuple[str, str], list[str]] = defaultdict(list)

    def read(self, what: str, function: Callable[[Source], Any], *, required: bool = False) -> Any:
        """Return the function's result, or None with a warning if the cloud lacks the service or refuses."""
        try:
            return function(self)
        except (SDKException, ClientException) as error:
            reason = " ".join(str(error).split()).rstrip(".")
            absent = isinstance(error, EndpointNotFound | ServiceDisabledException)
            if required or not (absent or getattr(error, "status_code", None) in (403, 404)):
                raise CloudUnreadable(what=what, reason=to_printable(reason)) from error
            self._warnings.append(f"The file has no {what}: {reason}.")
            return None

    def get(self, service: str, path: str, microversion: str | None = None, **query: str) -> Entry:
        """Return a response's document. Unlike the library's resources, it has every attribute."""
        options = {"microversion": microversion} if microversion else {}
        raise_from_response(response := getattr(self.cloud, service).get(path, params=query, **options))
        return dict(response.json())

    def list_all(self, service: str, path: str, key: str, microversion: str | None = None, **query: str) -> list[Entry]:
        """Return the items of all pages of a list."""
        items: list[Entry] = []
        while True:
            page = self.get(service, path, microversion, **query)
            items += page[key]
            links = page.get(f"{key}_links") or page.get(f"{key.removesuffix('s')}_links") or ()
            link = page.get("next") or next((one["href"] for one in links if one["rel"] == "next"), "")
            following = query | dict(parse_qsl(urlsplit(link).query))  # the link's host may be an internal one
            if not page[key] or following.get("marker") == query.get("marker"):
                return items
            query = following

    def owns(self, resource: Entry) -> bool:
        """Return whether a resource belongs to the project."""
        return self.project_id in (resource.get("project_id"), resource.get("tenant_id"), resource.get("owner"))

    def identify(self, kind: str, resource: Entry) -> Entry:
        """Return a resource's name and id. One without a usable name is named by its id."""
        entry = {"name": get_label(resource)}
        if entry["name"] != resource.get("name"):
            self.omit("the exact name", kind, resource)
        if re.fullmatch(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", resource["id"]):
            return entry | {"id": resource["id"]}
        self.omit("the id", kind, resource)
        return entry

    def omit(self, what: str, kind: str, resource: Entry) -> None:
        """Record that the copy lacks a part of a resource or, if `what` is empty, all of it."""
        self._omitted[kind, what].append(get_label(resource))

    def omit_others(self, kind: str, resource: Entry, handled: Collection[str]) -> None:
        """Record each attribute of a resource that has a value and is not among those that were handled."""
        for name in sorted(prune(resource).keys() - _BOOKKEEPING - set(handled)):
            self.omit(name, kind, resource)

    def list_warnings(self) -> list[str]:
        """Return a sentence for each section that the file lacks, and for the parts that the same resources lack."""
        parts: dict[tuple[str, bool, tuple[str, ...]], list[str]] = defaultdict(list)
        for (kind, what), labels in self._omitted.items():
            parts[kind, bool(what), tuple(sorted(set(labels)))].append(what)
        sentences = [
            f"Not copied: {', '.join(what) + ' of ' if is_part else ''}the {kind}{'s' * (len(labels) > 1)} "
            f"{', '.join(labels)}."
            for (kind, is_part, labels), what in parts.items()
        ]
        return [to_printable(sentence) for sentence in (*self._warnings, *sentences)]
