"""Client for Placement: allocation candidates, allocations, and resource providers with their details.

Only the public API is used, so that OpenStack's Placement can serve as well. Generations come from responses.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Protocol

import msgspec

from kilonova.clients.rest import (
    CONCURRENT_UPDATE,
    Doc,
    RestClient,
    format_query,
    parse_error,
    quote_segment,
    to_exception,
)
from kilonova.core import clock, ids
from kilonova.core.errors import Conflict, NotFound

LOG = logging.getLogger(__name__)

DEFAULT_VERSION = "1.36"
CHANGES_SINCE = "Kilonova-Changes-Since"
CLAIM_TRIES = 4


class ProviderNotFound(NotFound):
    code, message = "provider_not_found", "Resource provider {provider} could not be found."


class ProviderConflict(Conflict):
    code, message = "provider_conflict", "Resource provider {provider} was changed by somebody else: {reason}"


class ConsumerConflict(Conflict):
    code, message = "consumer_conflict", "The allocations of {consumer} were changed by somebody else: {reason}"


class AllocationRefused(Conflict):
    code, message = "allocation_refused", "Placement refused the allocations of {consumer}: {reason}"


class ProviderUsage(msgspec.Struct, frozen=True, gc=False):
    """The capacity of a resource class on a provider, with the allocation ratio applied, and its usage."""

    capacity: int
    used: int


class ProviderSummary(msgspec.Struct, frozen=True, gc=False):
    """The part of a provider summary that the scheduler needs; its traits are not decoded."""

    resources: dict[str, ProviderUsage] = {}
    root_provider_uuid: str | None = None


class Candidates(msgspec.Struct, frozen=True):
    """The response body of `GET /allocation_candidates`.

    allocation_requests: left as raw JSON, because few are needed.
    position: a cursor with which a later request can ask for only the changed candidates; None if Placement gives no
        cursor.
    changed: in such an incremental response, the root providers of the trees that have changed; None in a full
        response.
    """

    allocation_requests: list[msgspec.Raw]
    provider_summaries: dict[str, ProviderSummary]
    position: int | None = None
    changed: tuple[str, ...] | None = None


read_candidates = msgspec.json.Decoder(Candidates).decode
"""Decodes Candidates from a response body. Raises msgspec.MsgspecError."""


class Placement(Protocol):
    """Calls that the scheduler, the conductor, the agents and the API make to Placement."""

    def get_allocation_candidates(self, query: str, version: str = DEFAULT_VERSION) -> Candidates | None: ...

    def get_candidate_changes(
        self, query: str, since: int | None, version: str = DEFAULT_VERSION
    ) -> Candidates | None: ...

    def claim(
        self,
        consumer: str,
        allocation_request: Doc,
        project_id: str,
        user_id: str,
        *,
        generation: int | None = None,
        version: str = DEFAULT_VERSION,
        merge: bool = False,
    ) -> bool: ...

    def get_allocations(self, consumer: str) -> Doc: ...

    def put_allocations(
        self,
        consumer: str,
        allocations: Doc,
        project_id: str,
        user_id: str,
        *,
        generation: int | None,
        version: str = DEFAULT_VERSION,
    ) -> None: ...

    def post_allocations(self, body: Doc, version: str = DEFAULT_VERSION) -> None: ...

    def delete_allocations(self, consumer: str) -> bool: ...

    def get_provider_allocations(self, uuid: str) -> Doc: ...

    def get_usages(self, project_id: str, user_id: str | None = None) -> dict[str, int]: ...

    def ensure_provider(self, uuid: str, name: str, parent: str | None = None) -> int: ...

    def create_providers(self, providers: Sequence[Doc]) -> bool: ...

    def list_providers(self, **filters: Any) -> list[Doc]: ...

    def show_provider(self, uuid: str) -> Doc: ...

    def delete_provider(self, uuid: str) -> bool: ...

    def get_inventory(self, uuid: str) -> tuple[Doc, int]: ...

    def set_inventory(self, uuid: str, inventory: Doc, generation: int) -> int: ...

    def get_traits(self, uuid: str) -> tuple[list[str], int]: ...

    def set_traits(self, uuid: str, traits: Iterable[str], generation: int) -> int: ...

    def ensure_trait(self, name: str) -> None: ...

    def ensure_resource_class(self, name: str) -> None: ...

    def get_aggregates(self, uuid: str) -> tuple[list[str], int]: ...

    def set_aggregates(self, uuid: str, aggregates: Iterable[str], generation: int) -> int: ...


class HttpPlacement:
    """Placement over its REST API."""

    def __init__(self, rest: RestClient) -> None:
        self._rest = rest

    def get_allocation_candidates(self, query: str, version: str = DEFAULT_VERSION) -> Candidates | None:
        """Return the allocation candidates for a query string (without `?`).

        Logs an error and returns None if Placement rejects the query.
        """
        return self._fetch_candidates(query, version, None)

    def get_candidate_changes(self, query: str, since: int | None, version: str = DEFAULT_VERSION) -> Candidates | None:
        """Return only the allocation candidates that changed since an earlier response.

        Only Kilonova's Placement supports such incremental responses.

        since: the cursor (`position`) from the earlier response. None requests a full response that includes a cursor.
        """
        return self._fetch_candidates(query, version, {CHANGES_SINCE: "none" if since is None else str(since)})

    def _fetch_candidates(self, query: str, version: str, headers: Mapping[str, str] | None) -> Candidates | None:
        response = self._rest.request("GET", f"/allocation_candidates?{query}", version=version, headers=headers)
        if response.status != 200:
            LOG.error("Placement answered %s to the query %s: %s", response.status, query, parse_error(response)[1])
            return None
        try:
            return read_candidates(response.body)
        except msgspec.MsgspecError as error:
            LOG.error("Placement's answer to the query %s cannot be read: %s", query, error)
            return None

    def claim(
        self,
        consumer: str,
        allocation_request: Doc,
        project_id: str,
        user_id: str,
        *,
        generation: int | None = None,
        version: str = DEFAULT_VERSION,
        merge: bool = False,
    ) -> bool:
        """Claim an allocation candidate for a consumer. Returns False if another host should be tried.

        generation: the consumer's expected generation; None if it must have no allocations yet.
        merge: add to the consumer's allocations instead of replacing them, for evacuations and forced moves.

        Makes up to four attempts if a provider changes concurrently. Raises ConsumerConflict if the consumer's
        allocations changed concurrently, and RemoteUnavailable.
        """
        body = _build_claim_body(allocation_request, project_id, user_id, generation)

        def attempt() -> tuple[int, str, str]:
            sent = self._merge_allocations(consumer, body) if merge else body
            response = self._rest.request("PUT", f"/allocations/{quote_segment(consumer)}", json=sent, version=version)
            return (response.status, *parse_error(response)) if response.status != 204 else (204, "", "")

        status, kind, reason = _retry_on_conflict(attempt)
        if status == 204:
            return True
        if kind == CONCURRENT_UPDATE:
            if _is_consumer_conflict(reason):
                raise ConsumerConflict(consumer=consumer, reason=reason)
            LOG.error("Failed scheduler client operation claim_resources: out of retries: %s", reason)
        else:
            LOG.warning("Failed to save allocation for %s. Got HTTP %s: %s", consumer, status, reason)
        return False

    def _merge_allocations(self, consumer: str, body: Doc) -> Doc:
        current = self.get_allocations(consumer)
        if not current["allocations"]:
            return body
        existing = {uuid: {"resources": row["resources"]} for uuid, row in current["allocations"].items()}
        return body | {
            "allocations": body["allocations"] | existing,
            "consumer_generation": current.get("consumer_generation"),
        }

    def get_allocations(self, consumer: str) -> Doc:
        """Return the allocations of a consumer, with project_id, user_id and consumer_generation.

        `allocations` is `{provider: {resources}}`, and empty if the consumer has none.
        """
        result: Doc = self._rest.call("GET", f"/allocations/{quote_segment(consumer)}", version="1.28")
        return result

    def put_allocations(
        self,
        consumer: str,
        allocations: Doc,
        project_id: str,
        user_id: str,
        *,
        generation: int | None,
        version: str = DEFAULT_VERSION,
    ) -> None:
        """Replace all allocations of a consumer.

        Raises ConsumerConflict if their generation has changed, and AllocationRefused if a provider lacks capacity.
        """
        body = {
            "allocations": allocations,
            "project_id": project_id,
            "user_id": user_id,
            "consumer_generation": generation,
        }
        self._write("PUT", f"/allocations/{quote_segment(consumer)}", body, version, consumer)

    def post_allocations(self, body: Doc, version: str = DEFAULT_VERSION) -> None:
        """Replace the allocations of several consumers atomically. body: the request body, keyed by consumer uuid."""
        self._write("POST", "/allocations", body, version, ", ".join(body))

    def _write(self, method: str, path: str, body: Doc, version: str, consumer: str) -> None:
        def attempt() -> tuple[int, str, str]:
            response = self._rest.request(method, path, json=body, version=version)
            if response.status not in (204, 409):
                raise to_exception("placement", response)
            return (response.status, *parse_error(response))

        status, kind, reason = _retry_on_conflict(attempt)
        if status == 204:
            return
        if kind == CONCURRENT_UPDATE and _is_consumer_conflict(reason):
            raise ConsumerConflict(consumer=consumer, reason=reason)
        raise AllocationRefused(consumer=consumer, reason=reason)

    def delete_allocations(self, consumer: str) -> bool:
        """Delete the allocations of a consumer, whatever their generation. Returns False if there were none."""

        def attempt() -> tuple[int, str, str]:
            response = self._rest.request("DELETE", f"/allocations/{quote_segment(consumer)}")
            if response.status not in (204, 404, 409):
                raise to_exception("placement", response)
            return (response.status, *parse_error(response))

        status, _, reason = _retry_on_conflict(attempt)
        if status == 409:
            raise AllocationRefused(consumer=consumer, reason=reason)
        return status == 204

    def get_provider_allocations(self, uuid: str) -> Doc:
        """Return the allocations on a provider, as `{consumer: {resources}}`. Raises ProviderNotFound."""
        path = f"/resource_providers/{quote_segment(uuid)}/allocations"
        result: Doc = self._rest.call("GET", path, errors=_PROVIDER, provider=uuid)
        return dict(result["allocations"])

    def get_usages(self, project_id: str, user_id: str | None = None) -> dict[str, int]:
        """Return the usage of a project, or of one user in it, by resource class."""
        path = "/usages" + format_query({"project_id": project_id, "user_id": user_id})
        return dict(self._rest.call("GET", path, version="1.9")["usages"])

    def ensure_provider(self, uuid: str, name: str, parent: str | None = None) -> int:
        """Create a provider unless it exists; returns its generation. Raises ProviderConflict if the name is taken."""
        body = {"uuid": uuid, "name": name} | ({"parent_provider_uuid": parent} if parent else {})
        response = self._rest.request("POST", "/resource_providers", json=body, version="1.20")
        if response.status == 200:
            return int(response.json()["generation"])
        if response.status != 409:
            raise to_exception("placement", response)
        try:
            return int(self.show_provider(uuid)["generation"])
        except ProviderNotFound:
            raise ProviderConflict(provider=name, reason=parse_error(response)[1]) from None

    def create_providers(self, providers: Sequence[Doc]) -> bool:
        """Create root providers with `uuid`, `name`, `inventories` and `traits` in one request.

        Returns False, and creates none, if Placement refuses: one may exist already, and only Kilonova's Placement has
        this operation.
        """
        body = {"resource_providers": providers}
        return self._rest.request("POST", "/kilonova/resource_providers", json=body, version="1.26").status == 204

    def list_providers(self, **filters: Any) -> list[Doc]:
        """Return the matching resource providers. filters: query parameters, such as `in_tree` and `member_of`."""
        result = self._rest.call("GET", "/resource_providers" + format_query(filters), version=DEFAULT_VERSION)
        return list(result["resource_providers"])

    def show_provider(self, uuid: str) -> Doc:
        """Return the record of a provider. Raises ProviderNotFound."""
        path = f"/resource_providers/{quote_segment(uuid)}"
        result: Doc = self._rest.call("GET", path, version="1.20", errors=_PROVIDER, provider=uuid)
        return result

    def delete_provider(self, uuid: str) -> bool:
        """Delete a provider.

        Returns False if it does not exist. Raises ProviderConflict if it has allocations or children.
        """
        response = self._rest.request("DELETE", f"/resource_providers/{quote_segment(uuid)}")
        if response.status not in (204, 404):
            raise to_exception("placement", response, _PROVIDER, provider=uuid)
        return response.status == 204

    def get_inventory(self, uuid: str) -> tuple[Doc, int]:
        """Return the inventories, as `{class: {total, reserved, …}}`, and the provider's generation.

        Raises ProviderNotFound.
        """
        body = self._get(uuid, "inventories", "1.14")
        return body["inventories"], body["resource_provider_generation"]

    def set_inventory(self, uuid: str, inventory: Doc, generation: int) -> int:
        """Replace all inventories; returns the new generation.

        Raises ProviderConflict if the generation has changed, or if a class to be removed is in use.
        """
        body = {"inventories": inventory, "resource_provider_generation": generation}
        return self._put(uuid, "inventories", body, "1.26")  # 1.26 allows reserved == total

    def get_traits(self, uuid: str) -> tuple[list[str], int]:
        """Return the traits and the provider's generation. Raises ProviderNotFound."""
        body = self._get(uuid, "traits", "1.6")
        return body["traits"], body["resource_provider_generation"]

    def set_traits(self, uuid: str, traits: Iterable[str], generation: int) -> int:
        """Replace the traits; returns the new generation. Custom traits must exist."""
        body = {"traits": sorted(traits), "resource_provider_generation": generation}
        return self._put(uuid, "traits", body, "1.6")

    def ensure_trait(self, name: str) -> None:
        """Create a custom trait unless it exists."""
        self._rest.call("PUT", f"/traits/{quote_segment(name)}", version="1.6")

    def ensure_resource_class(self, name: str) -> None:
        """Create a custom resource class unless it exists."""
        self._rest.call("PUT", f"/resource_classes/{quote_segment(name)}", version="1.7")

    def get_aggregates(self, uuid: str) -> tuple[list[str], int]:
        """Return the UUIDs of the provider's aggregates, and its generation. Raises ProviderNotFound."""
        body = self._get(uuid, "aggregates", "1.19")
        return body["aggregates"], body["resource_provider_generation"]

    def set_aggregates(self, uuid: str, aggregates: Iterable[str], generation: int) -> int:
        """Replace the aggregates; returns the new generation."""
        body = {"aggregates": sorted(aggregates), "resource_provider_generation": generation}
        return self._put(uuid, "aggregates", body, "1.19")

    def _get(self, uuid: str, part: str, version: str) -> Doc:
        path = f"/resource_providers/{quote_segment(uuid)}/{part}"
        body: Doc = self._rest.call("GET", path, version=version, errors=_PROVIDER, provider=uuid)
        return body

    def _put(self, uuid: str, part: str, body: Doc, version: str) -> int:
        path = f"/resource_providers/{quote_segment(uuid)}/{part}"
        result = self._rest.call("PUT", path, json=body, version=version, errors=_PROVIDER, provider=uuid)
        return int(result["resource_provider_generation"])


_PROVIDER = {404: ProviderNotFound, 409: ProviderConflict}


def _build_claim_body(request: Doc, project_id: str, user_id: str, generation: int | None) -> Doc:
    return request | {"project_id": project_id, "user_id": user_id, "consumer_generation": generation}


def _is_consumer_conflict(reason: str) -> bool:
    return "consumer generation" in reason.lower()


def _retry_on_conflict(attempt: Callable[[], tuple[int, str, str]]) -> tuple[int, str, str]:
    """Retry a write while it conflicts with concurrent updates of its providers.

    Returns status, error code and message of the last attempt.
    """
    for number in range(CLAIM_TRIES):
        if number:
            clock.sleep(ids.uniform(0, 2 * (number - 1)))
        status, kind, reason = attempt()
        if status != 409 or kind != CONCURRENT_UPDATE or _is_consumer_conflict(reason):
            break
    return status, kind, reason
