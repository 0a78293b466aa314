"""ImagePropertiesFilter: the host supports the image's architecture, hypervisor, machine mode and address width.

The architecture, hypervisor type and machine mode that the image sets must occur together in one entry of the host's
`supported_instances`. The hypervisor's version must satisfy the image's predicate (`>=2.6,<4`), and the host must have
at least the image's number of physical address bits.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial

from kilonova.scheduler.host_state import HostState
from kilonova.scheduler.plugins import Check, Filter
from kilonova.scheduler.request import Request
from kilonova.scheduler.verdict import PASS, Verdict, fail

_COMPARISON = re.compile(r"^\s*(<=|>=|==|!=|<|>)\s*([0-9]{1,18}(?:\.[0-9]{1,18})*)\s*$")
Version = tuple[int, ...]
_COMPARE: dict[str, Callable[[Version, Version], bool]] = {
    "<": lambda a, b: a < b,
    "<=": lambda a, b: a <= b,
    ">": lambda a, b: a > b,
    ">=": lambda a, b: a >= b,
    "==": lambda a, b: a == b,
    "!=": lambda a, b: a != b,
}


def _prepare(request: Request) -> Check | None:
    checks: list[Check] = []
    required = (
        request.image_property("hw_architecture") or request.settings.image_properties_default_architecture,
        request.image_property("img_hv_type") or None,
        request.image_property("hw_vm_mode") or None,
    )
    if any(required):
        checks.append(partial(_check_supported, required))
    predicate = request.image_property("img_hv_requested_version")
    if predicate:
        checks.append(partial(_check_version, str(predicate), _parse_predicate(str(predicate))))
    bits = request.image_property("hw_maxphysaddr_bits")
    if bits is not None and str(bits).isdecimal():
        checks.append(partial(_check_address_width, int(bits)))
    if not checks:
        return None
    return lambda state: next((verdict for check in checks if not (verdict := check(state)).passed), PASS)


def _check_supported(required: tuple[str | None, str | None, str | None], state: HostState) -> Verdict:
    for offered in state.row.supported_instances:
        if all(want is None or want == have for want, have in zip(required, offered, strict=False)):
            return PASS
    named = ", ".join(want for want in required if want)
    return fail("none of the {} kinds of guest it runs is {}", len(state.row.supported_instances), named)


def _parse_predicate(text: str) -> list[tuple[Callable[[Version, Version], bool], Version]] | None:
    """Return the comparisons of a predicate like `>=2.6,<4`; None when it is malformed."""
    parts = [_COMPARISON.match(part) for part in text.split(",")]
    if not all(parts):
        return None
    return [(_COMPARE[part[1]], _parse_version(part[2])) for part in parts if part]


def _parse_version(text: str) -> Version:
    return (*(int(part) for part in text.split(".")), 0, 0)[:3]


def _check_version(
    text: str, predicate: list[tuple[Callable[[Version, Version], bool], Version]] | None, state: HostState
) -> Verdict:
    if predicate is None:
        return fail("the image's {} is not a version predicate", text)
    number = state.row.hypervisor_version
    version = (number // 1_000_000, number // 1000 % 1000, number % 1000)
    if all(compare(version, required) for compare, required in predicate):
        return PASS
    return fail("its hypervisor's version is {}.{}.{}, wanted {}", *version, text)


def _check_address_width(bits: int, state: HostState) -> Verdict:
    maxphysaddr = state.row.cpu_info.get("maxphysaddr", {}) if isinstance(state.row.cpu_info, dict) else {}
    host_bits = maxphysaddr.get("bits") if isinstance(maxphysaddr, dict) else None
    if not str(host_bits).isdecimal() or bits <= int(str(host_bits)):
        return PASS
    return fail("its physical addresses have {} bits, wanted {}", host_bits, bits)


FILTER = Filter("ImagePropertiesFilter", _prepare, on_rebuild=True)
