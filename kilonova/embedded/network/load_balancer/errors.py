"""Errors of the load balancer service. Octavia's error responses have only a status and a message."""

from __future__ import annotations

from kilonova.core.errors import Conflict, Forbidden, Invalid, NotFound


class ValidationFailure(Invalid):
    code, message = "validation_failure", "Validation failure: {reason}."


class ResourceNotFound(NotFound):
    code, message = "resource_not_found", "{kind} {id} not found."


class ResourceConflict(Conflict):
    code = "resource_conflict"


class NotAllowed(Forbidden):
    code, message = "not_allowed", "Policy does not allow this request to be performed."


class QuotaMet(Forbidden):
    code, message = "quota_met", "Quota has been met for resources: {resource}"
