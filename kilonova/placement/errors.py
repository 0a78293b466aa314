"""Placement's errors. Clients distinguish them by `code`, which is the same as in OpenStack's Placement.

Only codes that begin with "placement." are sent; for others, clients see `UNDEFINED`.
"""

from __future__ import annotations

from kilonova.core import errors

UNDEFINED = "placement.undefined_code"
CONCURRENT_UPDATE = "placement.concurrent_update"


class BadRequest(errors.Invalid):
    code = UNDEFINED


class MethodNotAllowed(errors.KilonovaError):
    """The path does not support the method at this microversion."""

    status, code, message = 405, UNDEFINED, "The method is not allowed for this resource at this version."


class BadQueryValue(errors.Invalid):
    code = "placement.query.bad_value"


class ContradictingTraits(BadRequest):
    """The same trait is required and forbidden."""


class MissingQueryValue(errors.Invalid):
    code = "placement.query.missing_value"


class DuplicateQueryKey(errors.Invalid):
    code = "placement.query.duplicate_key"


class ObjectNotFound(errors.NotFound):
    """The requested object does not exist. The caller supplies the complete message."""

    code = UNDEFINED


class ProviderNotFound(errors.NotFound):
    code, message = UNDEFINED, "No resource provider with uuid {uuid} found."


class StateConflict(errors.Conflict):
    """A conflict (409): the current state does not allow the change, and a retry will not help."""

    code = UNDEFINED


class CapacityExceeded(StateConflict):
    """An inventory does not have enough capacity left."""


class ReshapeProviderNotFound(errors.Invalid):
    """A reshaper request names a resource provider that does not exist."""

    code = "placement.resource_provider.not_found"
    message = "Resource provider {uuid} that is to be reshaped not found."


class ConcurrentUpdate(errors.Conflict):
    """Another request has changed the object; the client may read it again and retry."""

    code, message = CONCURRENT_UPDATE, "Another request changed resource provider {uuid} at the same time; try again."


class GenerationConflict(errors.Conflict):
    code = CONCURRENT_UPDATE
    message = (
        "resource provider generation conflict for {uuid} (actual: {actual}, given: {given}). Resource provider's "
        "generation already changed. Please update the generation and try again."
    )


class ConsumerGenerationConflict(errors.Conflict):
    code = CONCURRENT_UPDATE
    message = "consumer generation conflict - expected {actual} but got {given} for consumer {uuid}."


class InventoryInUse(errors.Conflict):
    code = "placement.inventory.inuse"
    message = "Inventory for '{classes}' on resource provider '{uuid}' in use."


class DuplicateName(errors.Conflict):
    code, message = "placement.duplicate_name", "Conflicting resource provider name: {name} already exists."


class DuplicateUuid(errors.Conflict):
    code, message = "placement.duplicate_name", "Conflicting resource provider uuid: {uuid} already exists."


class ProviderInUse(errors.Conflict):
    code = "placement.resource_provider.inuse"
    message = "Unable to delete resource provider {uuid}: Resource provider has allocations."


class ProviderHasChildren(errors.Conflict):
    code = "placement.resource_provider.cannot_delete_parent"
    message = "Unable to delete parent resource provider {uuid}: It has child resource providers."
