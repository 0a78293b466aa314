"""Scheduler errors. The conductor receives them over the bus and records them as the server's fault."""

from __future__ import annotations

from kilonova.core.errors import Invalid, TryAgain


class NoValidHost(Invalid):
    """No host was found. reason: text for the server's owner.

    The optional detail `explanation` is for administrators: it names the stage or filter that left no host. The
    details `cause` and `owner_cause` are those of `Decision`.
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
    """An eligibility request names an aggregate that does not exist."""

    code, message = "unknown_aggregate", "Aggregate {name} could not be found."


class EligibilityBusy(TryAgain):
    """The scheduler is already computing an eligibility matrix.

    It computes one at a time, so that these dry runs cannot crowd out real requests.
    """

    code, message = "board_busy", "The scheduler is computing another board; try again in a moment."
