"""The data sets of the Placement benchmark: flat hosts, nested hosts with NUMA and SR-IOV, and one wide tree."""

from __future__ import annotations

import random
import uuid
from collections.abc import Iterator
from dataclasses import dataclass

SHAPES = ("flat", "nested", "wide")
CUSTOM_TRAITS = tuple(f"CUSTOM_BENCH_T{n:02}" for n in range(20))
NETS = ("CUSTOM_BENCH_NET_A", "CUSTOM_BENCH_NET_B")
WIDE_CLASS = "CUSTOM_BENCH_WIDE"
WIDTH = 8
PROJECTS = tuple(f"bench-project-{n}" for n in range(10))

_COMMON = "HW_CPU_X86_AVX2"
_TRAITS = (
    "HW_CPU_X86_AVX", "HW_CPU_X86_SSE", "HW_CPU_X86_SSE2", "HW_CPU_X86_SSE41", "HW_CPU_X86_SSE42", "HW_CPU_X86_BMI",
    "HW_CPU_X86_BMI2", "HW_CPU_X86_VMX", "HW_CPU_X86_AESNI", "STORAGE_DISK_SSD", "STORAGE_DISK_HDD",
    "COMPUTE_VOLUME_MULTI_ATTACH", "COMPUTE_TRUSTED_CERTS", "COMPUTE_STATUS_DISABLED", "HW_NIC_DCB_PFC",
    "HW_NIC_SRIOV", "HW_GPU_API_VULKAN", "HW_CPU_HYPERTHREADING", "COMPUTE_NET_ATTACH_INTERFACE",
)  # fmt: skip
_SPACE = uuid.UUID("0f4ad1f0-6b5c-5c52-9b55-5b8a3f0c1f6e")


@dataclass(frozen=True, slots=True)
class InventorySpec:
    """An inventory whose `max_unit` is all of its unreserved amount."""

    total: int
    reserved: int = 0
    ratio: float = 1.0

    @property
    def max_unit(self) -> int:
        """The largest allowed allocation (`max_unit`)."""
        return self.total - self.reserved

    @property
    def capacity(self) -> int:
        """The maximum sum of all allocations, including over-commitment."""
        return int(self.max_unit * self.ratio)


@dataclass(frozen=True, slots=True)
class Provider:
    """One resource provider; parent is a UUID."""

    uuid: str
    name: str
    parent: str | None
    stock: dict[str, InventorySpec]
    traits: tuple[str, ...] = ()
    aggregates: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Dataset:
    """A benchmark data set: `hosts` provider trees of one shape, with deterministic UUIDs."""

    shape: str
    hosts: int

    def uuid(self, kind: str, *numbers: int) -> str:
        """Return the deterministic UUID of a host (`root`), a child provider or an aggregate."""
        return str(uuid.uuid5(_SPACE, f"{self.shape} {kind} {numbers}"))

    @property
    def zones(self) -> list[str]:
        """The UUIDs of three aggregates, each with a third of the hosts."""
        return [self.uuid("zone", n) for n in range(3)]

    @property
    def groups(self) -> list[str]:
        """The UUIDs of ten aggregates, each with a tenth of the hosts."""
        return [self.uuid("group", n) for n in range(10)]

    @property
    def racks(self) -> list[str]:
        """The UUIDs of the aggregates with 20 hosts each."""
        return [self.uuid("rack", n) for n in range(max(1, self.hosts // 20))]

    def iter_trees(self) -> Iterator[list[Provider]]:
        """Yield each provider tree as a list, parents before children."""
        if self.shape == "wide":
            yield self._build_wide()
            return
        zones, racks, groups = self.zones, self.racks, self.groups
        for n in range(self.hosts):
            aggregates = (zones[n % 3], racks[n % len(racks)], groups[n // 3 % 10])
            yield [self._build_flat(n, aggregates)] if self.shape == "flat" else self._build_nested(n, aggregates)

    def build_claim(self, n: int, vcpus: int = 1) -> dict[str, dict[str, int]]:
        """Return the allocations of a small server on host `n`, by provider UUID and resource class."""
        if self.shape == "flat":
            return {self.uuid("root", n): {"VCPU": vcpus, "MEMORY_MB": 512, "DISK_GB": 5}}
        return {self.uuid("root", n): {"DISK_GB": 5}, self.get_vcpu_provider(n): {"VCPU": vcpus, "MEMORY_MB": 512}}

    def get_vcpu_provider(self, n: int) -> str:
        """Return the UUID of the provider on host `n` from which `build_claim` allocates VCPU."""
        return self.uuid("root", n) if self.shape == "flat" else self.uuid("numa", n, n % 2)

    @property
    def vcpu_inventory(self) -> InventorySpec:
        """The VCPU inventory of each provider that has VCPU."""
        return InventorySpec(64, ratio=4.0) if self.shape == "flat" else InventorySpec(32, ratio=4.0)

    def _build_flat(self, n: int, aggregates: tuple[str, ...]) -> Provider:
        stock = {
            "VCPU": self.vcpu_inventory,
            "MEMORY_MB": InventorySpec(262144, 4096),
            "DISK_GB": InventorySpec(4000, 100),
        }
        return Provider(self.uuid("root", n), f"flat-{n:06}", None, stock, _choose_traits(n), aggregates)

    def _build_nested(self, n: int, aggregates: tuple[str, ...]) -> list[Provider]:
        """Build a host's tree: a root with the disk, two NUMA nodes, and an SR-IOV PF under each node."""
        root = self.uuid("root", n)
        tree = [
            Provider(root, f"nested-{n:06}", None, {"DISK_GB": InventorySpec(4000, 100)}, _choose_traits(n), aggregates)
        ]
        for side, net in enumerate(NETS):
            numa, name = self.uuid("numa", n, side), f"nested-{n:06}-{side}"
            stock = {"VCPU": self.vcpu_inventory, "MEMORY_MB": InventorySpec(131072, 2048)}
            tree.append(Provider(numa, name, root, stock, ("HW_NUMA_ROOT",)))
            functions = {"SRIOV_NET_VF": InventorySpec(16)}
            tree.append(Provider(self.uuid("pf", n, side), f"{name}-pf", numa, functions, ("HW_NIC_SRIOV", net)))
        return tree

    def _build_wide(self) -> list[Provider]:
        root = self.uuid("root", 0)
        children = [
            Provider(self.uuid("child", n), f"wide-{n}", root, {WIDE_CLASS: InventorySpec(1)}) for n in range(WIDTH)
        ]
        return [Provider(root, "wide", None, {}), *children]


def _choose_traits(n: int) -> tuple[str, ...]:
    """Return ten pseudo-random traits for host `n`. Nine in ten hosts have `_COMMON` among them."""
    rng = random.Random(n)
    standard = rng.sample(_TRAITS[1:], 4)
    return (_COMMON if n % 10 else _TRAITS[0], *standard, *rng.sample(CUSTOM_TRAITS, 5))
