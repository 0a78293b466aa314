"""Computes a guest's NUMA topology from the flavor's extra specs and the image's properties, and validates them.

An image may not override or exceed the limits of the flavor; each function has the rule for its setting.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final, cast

from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid
from kilonova.core.image_properties import is_true
from kilonova.core.numa.cells import CellLayout, CellsInvalid, build_guest_cells
from kilonova.core.numa.cpus import CpuSetInvalid, parse, range_mask
from kilonova.core.numa.topology import ANY, LARGE, SMALL, CpuPolicy, EmulatorPolicy, GuestTopology, ThreadPolicy

HYPERTHREADING: Final = "trait:HW_CPU_HYPERTHREADING"

_PINNING: Final = frozenset({"dedicated", "mixed"})
_CPU_REQUEST = re.compile(r"resources[A-Za-z0-9_-]*:(VCPU|PCPU)")
_PAGE_SIZE = re.compile(r"(\d+)(?:([kKMGT]i?)?(b|bit|B))?")
_UNITS = {"": 0, "K": 1, "M": 2, "G": 3, "T": 4}


class TopologyInvalid(Invalid):
    """Settings of flavor and image for CPUs, NUMA cells or memory pages are invalid or contradict each other."""

    code, message = "topology_invalid", "{why}"


@dataclass(frozen=True, slots=True)
class GuestSettings:
    """The settings of flavor and image from which the topology is computed."""

    cpus: int
    memory_mb: int
    extra_specs: Mapping[str, str]
    properties: Mapping[str, Any]
    strict: bool = False

    def is_checked(self, flag: str | None) -> bool:
        """Return whether a boolean setting is true, and its preconditions must hold.

        Stored servers were accepted without this check if the word had a capital letter.
        """
        return is_true(flag) and (self.strict or flag == str(flag).lower())

    def get_extra_spec(self, name: str) -> str | None:
        """Return the extra spec `hw:name`."""
        return _to_text(self.extra_specs.get(f"hw:{name}"))

    def get_image_property(self, name: str) -> str | None:
        """Return the image property `hw_name`."""
        return _to_text(self.properties.get(f"hw_{name}"))


def build_guest_topology(
    cpus: int, memory_mb: int, extra_specs: Mapping[str, str], properties: Mapping[str, Any], *, strict: bool = False
) -> GuestTopology | None:
    """Compute a guest's NUMA topology from its flavor and image; None if they require none.

    strict: also make the checks that not all stored servers pass. The result is the same. Raises TopologyInvalid if the
    settings are invalid or contradict each other.
    """
    settings = GuestSettings(cpus, memory_mb, extra_specs, properties, strict)
    try:
        return _build_topology(settings)
    except (CpuSetInvalid, CellsInvalid) as error:
        raise TopologyInvalid(why=error.text) from None


def _build_topology(settings: GuestSettings) -> GuestTopology | None:
    policy = _get_cpu_policy(settings)
    threads = _get_thread_policy(settings)
    emulator = _get_emulator_policy(settings)
    dedicated = _get_dedicated_mask(settings)
    realtime = _get_realtime_mask(settings, emulator, pins=policy == "mixed" and not dedicated)
    _check_policy(policy, threads, emulator, realtime, dedicated)
    pinned = 0
    if policy == "dedicated":
        pinned = range_mask(settings.cpus)
    elif policy == "mixed":
        pinned = dedicated or realtime
    page_size = _get_page_size(settings)
    _check_locked_memory(settings, page_size)
    implied = page_size is not None or policy in _PINNING or bool(settings.extra_specs.get("hw:pmem"))
    layout = _get_cell_layout(settings, implied=implied)
    if layout is None:
        return None
    cells = build_guest_cells(settings.cpus, settings.memory_mb, pinned, page_size, layout)
    return GuestTopology(cells, policy or "shared", threads, emulator)


# -- CPUs


def _get_cpu_policy(settings: GuestSettings) -> CpuPolicy | None:
    by_flavor = _check_choice(settings.get_extra_spec("cpu_policy"), "hw:cpu_policy", ("dedicated", "shared", "mixed"))
    by_image = _check_choice(
        settings.get_image_property("cpu_policy"), "hw_cpu_policy", ("dedicated", "shared", "mixed")
    )
    if by_image is not None and by_flavor in ("shared", "mixed") and by_image != by_flavor and by_image != "shared":
        raise TopologyInvalid(
            why=f"The image's hw_cpu_policy {by_image} goes beyond the flavor's hw:cpu_policy {by_flavor}; "
            "use another flavor or another image."
        )
    policy = by_flavor or by_image
    return cast("CpuPolicy | None", _apply_resource_specs(settings, policy))


def _apply_resource_specs(settings: GuestSettings, policy: str | None) -> str | None:
    """Return the CPU policy implied by the extra spec resources:VCPU or resources:PCPU, or `policy` without them."""
    amounts = {"VCPU": 0, "PCPU": 0}
    for key, value in settings.extra_specs.items():
        match = _CPU_REQUEST.fullmatch(key)
        if match and value.strip().isdecimal():
            amounts[match[1]] += int(value)
    if not any(amounts.values()):
        return policy
    if policy is not None:
        raise TopologyInvalid(why="A flavor with a CPU policy may not ask for resources:VCPU or resources:PCPU too.")
    if all(amounts.values()):
        raise TopologyInvalid(why="A flavor may ask for resources:VCPU or for resources:PCPU, not for both.")
    if not amounts["PCPU"]:
        return "shared"
    expected = settings.cpus + int(settings.get_extra_spec("emulator_threads_policy") == "isolate")
    if amounts["PCPU"] != expected:
        raise TopologyInvalid(why=f"The flavor asks for resources:PCPU={amounts['PCPU']}; it must be {expected}.")
    return "dedicated"


def _get_thread_policy(settings: GuestSettings) -> ThreadPolicy | None:
    policies = ("prefer", "isolate", "require")
    by_flavor = _check_choice(settings.get_extra_spec("cpu_thread_policy"), "hw:cpu_thread_policy", policies)
    by_image = _check_choice(settings.get_image_property("cpu_thread_policy"), "hw_cpu_thread_policy", policies)
    if by_flavor in ("isolate", "require") and by_image is not None and by_image != by_flavor:
        raise TopologyInvalid(
            why=f"The image's hw_cpu_thread_policy {by_image} contradicts the flavor's hw:cpu_thread_policy"
            f" {by_flavor}."
        )
    policy = by_flavor or by_image
    trait = settings.extra_specs.get(HYPERTHREADING) or settings.properties.get(HYPERTHREADING)
    if trait not in ("required", "forbidden"):
        return cast("ThreadPolicy | None", policy)
    if policy is not None:
        raise TopologyInvalid(why="A CPU thread policy and the trait HW_CPU_HYPERTHREADING may not be set together.")
    return "require" if trait == "required" else "isolate"


def _get_emulator_policy(settings: GuestSettings) -> EmulatorPolicy | None:
    policy = settings.get_extra_spec("emulator_threads_policy")
    return cast("EmulatorPolicy | None", _check_choice(policy, "hw:emulator_threads_policy", ("share", "isolate")))


def _get_realtime_mask(settings: GuestSettings, emulator: EmulatorPolicy | None, *, pins: bool) -> int:
    """Return the mask of the realtime CPUs. pins: it decides which CPUs are pinned."""
    flag = settings.get_extra_spec("cpu_realtime")
    if not (is_true(flag) if pins else settings.is_checked(flag)):
        return 0
    all_cpus = range_mask(settings.cpus)
    text = settings.get_image_property("cpu_realtime_mask") or settings.get_extra_spec("cpu_realtime_mask")
    chosen = parse(text, all_cpus=all_cpus) if text else all_cpus
    if chosen & ~all_cpus or not chosen:
        raise TopologyInvalid(why=f"The realtime mask {text} must name some of the {settings.cpus} CPUs and no other.")
    if chosen == all_cpus and emulator is None:
        raise TopologyInvalid(
            why="Realtime needs a CPU that is not realtime (hw:cpu_realtime_mask), or hw:emulator_threads_policy."
        )
    return chosen


def _get_dedicated_mask(settings: GuestSettings) -> int:
    text = settings.get_extra_spec("cpu_dedicated_mask")
    if text is None:
        return 0
    all_cpus = range_mask(settings.cpus)
    chosen = parse(text, all_cpus=all_cpus)
    if not chosen or chosen & ~all_cpus or chosen == all_cpus:
        raise TopologyInvalid(
            why=f"hw:cpu_dedicated_mask {text} must name at least one of the {settings.cpus} CPUs, not all, and no"
            " other."
        )
    return chosen


def _check_policy(policy: str | None, threads: str | None, emulator: str | None, realtime: int, dedicated: int) -> None:
    if dedicated and policy != "mixed":
        raise TopologyInvalid(why="hw:cpu_dedicated_mask needs hw:cpu_policy=mixed.")
    if policy == "mixed" and bool(realtime) == bool(dedicated):
        raise TopologyInvalid(why="hw:cpu_policy=mixed needs hw:cpu_dedicated_mask or realtime CPUs, and not both.")
    if policy in _PINNING:
        return
    for value, name in (
        (threads, "A CPU thread policy"),
        (emulator == "isolate", "hw:emulator_threads_policy=isolate"),
        (realtime, "hw:cpu_realtime"),
    ):
        if value:
            raise TopologyInvalid(why=f"{name} needs pinned CPUs: set hw:cpu_policy to dedicated or mixed.")


# -- memory


def _get_page_size(settings: GuestSettings) -> int | None:
    by_flavor, by_image = settings.get_extra_spec("mem_page_size"), settings.get_image_property("mem_page_size")
    size = None if by_flavor is None else parse_page_size(by_flavor)
    if by_image is None:
        return size
    if size not in (ANY, LARGE):
        raise TopologyInvalid(
            why=f"The image's hw_mem_page_size {by_image} needs a flavor whose hw:mem_page_size is any or large."
        )
    return parse_page_size(by_image)


def parse_page_size(text: str) -> int:
    """Parse a page size into KiB, SMALL, LARGE or ANY. Raises TopologyInvalid if it is malformed.

    A number without a unit is in KiB.
    """
    words = {"small": SMALL, "large": LARGE, "any": ANY}
    if text.lower() in words:
        return words[text.lower()]
    match = _PAGE_SIZE.fullmatch(text)
    if match is None or not int(match[1]):
        raise TopologyInvalid(why=f"{text!r} is no page size: small, large, any, KiB, or a number with a unit (2MB).")
    amount, unit, suffix = int(match[1]), (match[2] or "").rstrip("i").upper(), match[3]
    if suffix is None:
        return amount
    size: int = amount * 1024 ** _UNITS[unit] // (8 if suffix in ("b", "bit") else 1)
    if size < 1024:
        raise TopologyInvalid(why=f"The page size {text} is smaller than one KiB.")
    return size // 1024


def _check_locked_memory(settings: GuestSettings, size: int | None) -> None:
    by_flavor, by_image = settings.get_extra_spec("locked_memory"), settings.get_image_property("locked_memory")
    locked = [settings.is_checked(flag) for flag in (by_flavor, by_image) if flag is not None]
    if any(locked) and len(locked) == 2 and is_true(by_flavor) != is_true(by_image):
        raise TopologyInvalid(why="The flavor's hw:locked_memory and the image's hw_locked_memory must be equal.")
    if any(locked) and size is None:
        raise TopologyInvalid(why="Locked memory needs a page size: set hw:mem_page_size.")


# -- cells


def _get_cell_layout(settings: GuestSettings, *, implied: bool) -> CellLayout | None:
    """Return the NUMA cell layout that the flavor or image requests, or None if the guest needs none.

    implied: another setting needs a NUMA topology, so the default is a single cell.
    """
    by_flavor, by_image = settings.get_extra_spec("numa_nodes"), settings.get_image_property("numa_nodes")
    if by_flavor is not None and by_image is not None:
        raise TopologyInvalid(why="The image may not set hw_numa_nodes where the flavor sets hw:numa_nodes.")
    count = parse_number(by_flavor if by_flavor is not None else by_image, "hw:numa_nodes")
    if count is None:
        if not implied:  # then hw:numa_cpus and hw:numa_mem mean nothing
            return None
        count = 1
    cpus = _get_per_cell_values(settings, "numa_cpus")
    memory = _get_per_cell_values(settings, "numa_mem")
    if count < 1:
        raise TopologyInvalid(why=f"hw:numa_nodes is {count}; it must be at least 1.")
    if not cpus and not memory:
        return CellLayout(count)
    if len(cpus) != count or len(memory) != count:
        raise TopologyInvalid(
            why=f"hw:numa_cpus.N and hw:numa_mem.N must be given for each of the {count} cells, or for none."
        )
    sizes = tuple(parse_number(text, "hw:numa_mem") or 0 for text in memory)
    return CellLayout(count, tuple(parse(text) for text in cpus), sizes)


def _get_per_cell_values(settings: GuestSettings, name: str) -> list[str]:
    """Return the values of `hw:name.0`, `hw:name.1` … up to the first missing number, from the flavor or the image."""
    values_by_source = []
    for read in (settings.get_extra_spec, settings.get_image_property):
        row: list[str] = []
        while (value := read(f"{name}.{len(row)}")) is not None:
            row.append(value)
        values_by_source.append(row)
    if all(values_by_source):
        raise TopologyInvalid(why=f"The image may not set hw_{name} where the flavor sets hw:{name}.")
    return values_by_source[0] or values_by_source[1]


# -- values


def _to_text(value: Any) -> str | None:
    return None if value is None else str(value).strip()


def _check_choice(value: str | None, name: str, words: tuple[str, ...]) -> str | None:
    if value is not None and value not in words:
        raise TopologyInvalid(why=f"{name} is {value!r}; it must be one of {', '.join(words)}.")
    return value


def parse_number(value: str | None, name: str) -> int | None:
    """Parse the value of an integer extra spec or image property, if it is set. Raises TopologyInvalid."""
    if value is None:
        return None
    try:
        return int(value)
    except ValueError:
        raise TopologyInvalid(why=f"{name} is {value!r}; it must be a number.") from None
