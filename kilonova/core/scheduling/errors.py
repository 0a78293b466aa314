"""Scheduler errors. The conductor receives them over the bus and records them as the server's fault."""

from __future__ import annotations

from kilonova.core.errors import Invalid, TryAgain


class NoValidHost(Invalid):
    """The scheduler found no host for a server.

    reason: text for the server's owner. explanation (optional): text for administrators, which names the stage or
    filter that removed the last host. cause, owner_cause (optional): why no host was found, copied from the recorded
    scheduling `Decision`. heartbeats_missing (optional): an enabled host is down, but was not forced down.
    """

    code, message = "no_valid_host", "No valid host was found. {reason}"


class RequestFilterFailed(NoValidHost):
    """A request filter found that no host can satisfy the request."""

    code = "request_filter_failed"


class UnknownPlugin(Invalid):
    """The configuration or a dry run names a filter or weigher that does not exist."""

    code, message = "unknown_plugin", "{option} names {name}, which is none of: {known}."


class PluginBroken(Invalid):
    """An installed filter, weigher or request filter cannot be used; the service does not start."""

    code, message = "plugin_broken", "{option} names {name}, which cannot be used: {reason}."


class UnsupportedPolicy(NoValidHost):
    """No enabled plug-in enforces the policy of the server group."""

    code = "unsupported_policy"


class UnknownAggregate(Invalid):
    """A request for the scheduler's eligibility matrix names a host aggregate that does not exist."""

    code, message = "unknown_aggregate", "Aggregate {name} could not be found."


class EligibilityBusy(TryAgain):
    """The scheduler is already computing an eligibility matrix (which hosts accept which flavors or images).

    It computes one at a time, so that these dry runs cannot crowd out real requests.
    """

    code, message = "board_busy", "The scheduler is computing another eligibility matrix; try again in a moment."
