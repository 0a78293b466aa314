"""ComputeCapabilitiesFilter: the host's attributes satisfy the flavor's extra specs (`scheduler.operators`).

The key `capabilities:<path>` names an attribute or stat of the host, and after further colons keys of nested maps. A
key without a scope counts only if the host has an attribute or stat of that name. Other scopes are ignored.
"""

from __future__ import annotations

import logging

from kilonova.scheduler.attributes import MISSING, value_at
from kilonova.scheduler.host_state import HostState
from kilonova.scheduler.operators import Test, compile_requirement
from kilonova.scheduler.plugins import Check, Filter
from kilonova.scheduler.request import Request
from kilonova.scheduler.verdict import PASS, Verdict, fail

LOG = logging.getLogger(__name__)

_SCOPE = "capabilities"
_MAXPHYSADDR = "hw:maxphysaddr_bits"


def _prepare(request: Request) -> Check | None:
    requirements = [
        row for key, text in request.spec.flavor.extra_specs.items() if (row := _parse_requirement(key, text))
    ]
    if not requirements:
        return None

    def check(state: HostState) -> Verdict:
        for path, scoped, test, text in requirements:
            value = value_at(state, path)
            if value is MISSING and not scoped:
                continue
            if value is MISSING or value is None:
                LOG.debug("%s fails the extra spec %s: the host has no such capability", state.host, ":".join(path))
                return fail("it does not report {}, wanted {}", ":".join(path), text)
            if not test(str(value)):
                LOG.debug("%s fails the extra spec %s: wanted %s, has %s", state.host, ":".join(path), text, value)
                return fail("its {} is {}, wanted {}", ":".join(path), value, text)
        return PASS

    return check


def _parse_requirement(key: str, text: str) -> tuple[tuple[str, ...], bool, Test, str] | None:
    """Parse an extra spec into (attribute path, whether the host must have it, test, requirement text).

    Returns None for an extra spec that this filter ignores.
    """
    if key == _MAXPHYSADDR:
        return ("cpu_info", "maxphysaddr", "bits"), True, compile_requirement(f">= {text}"), f">= {text}"
    scope, colon, rest = key.partition(":")
    if not colon:
        return (key,), False, compile_requirement(text), text
    if scope != _SCOPE or not rest:
        return None
    return tuple(rest.split(":")), True, compile_requirement(text), text


FILTER = Filter("ComputeCapabilitiesFilter", _prepare)
