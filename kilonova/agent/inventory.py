"""Pure functions that build a host's Placement providers and compute node record from driver data."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

import msgspec

from kilonova import __version__
from kilonova.agent import hardware, mdev_claims
from kilonova.agent.claims import NO_FREE_RESOURCES, FreeResources
from kilonova.agent.hardware import get_cpu_sets
from kilonova.agent.provider_config import ProviderConfigInvalid, find_config
from kilonova.agent.settings import AgentSettings
from kilonova.bus.resource_reports import HostReport
from kilonova.core import json, memory_encryption
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid
from kilonova.core.pci import held_devices, mdev
from kilonova.core.pci.devices import AssignableDevice
from kilonova.core.pci.placement import get_resource_class, provider_uuid
from kilonova.core.pci.placement import parse_traits as traits_of
from kilonova.virt.host import HostIdentity, HostState, Usage

DISABLED: Final = "COMPUTE_STATUS_DISABLED"
HYPERTHREADING: Final = "HW_CPU_HYPERTHREADING"
_ALWAYS: Final = frozenset({"COMPUTE_NODE", "OWNER_NOVA"})

_TRAITS_OF_TAGS: Final = {"live_migratable": "HW_PCI_LIVE_MIGRATABLE", "one_time_use": "HW_PCI_ONE_TIME_USE"}
_CHILD_SUFFIX: Final = re.compile(r"pci_[0-9a-f]{4,}(_[0-9a-f]{2}){2}_[0-7]|amd_sev(_es|_snp)?")

_encode = msgspec.msgpack.Encoder(order="deterministic").encode


class CardSpecInvalid(Invalid):
    """The devices of a PCI card are offered in different ways, which Placement cannot represent."""

    code = "card_divided"
    message = "[pci] device_spec offers the card {address} of {host} {how}."


@dataclass(frozen=True, slots=True)
class Provider:
    """The desired state of a host's resource provider in Placement.

    An allocation_ratio of None keeps the ratio that Placement has, and likewise for the reserved amount.
    children: the providers of the host's PCI cards, mediated devices and memory encryption.
    absent: standard traits that the host lacks, and that must be removed from the provider.
    configured: the resource classes that come from provider.yaml.
    exclusive: other resource classes are removed, such as an earlier `mdev_class`.
    """

    uuid: str
    name: str
    inventory: Mapping[str, Mapping[str, Any]]
    initial_ratios: Mapping[str, float]
    traits: frozenset[str]
    children: tuple[Provider, ...] = ()
    absent: frozenset[str] = frozenset()
    configured: frozenset[str] = frozenset()
    exclusive: bool = False

    @property
    def fingerprint(self) -> bytes:
        """A hash of the desired state, which is stable across restarts."""
        document = [self.uuid, self.name, self.inventory, self.initial_ratios, sorted(self.traits)]
        document += [child.fingerprint.hex() for child in self.children]
        document += sorted(self.absent)
        return _digest(json.dumps(document))


def build_provider(
    identity: HostIdentity,
    state: HostState,
    settings: AgentSettings,
    capabilities: frozenset[str],
    *,
    disabled: bool,
    used: frozenset[str] = frozenset(),
) -> Provider:
    """Build the resource provider that Placement should have for a host: UUID, name, inventory and traits.

    used: addresses of PCI devices that guests have used since the last update.
    """
    disk_reserved = state.local_gb if state.full else -(-settings.reserved_host_disk_mb // 1024)
    memory_reserved = state.memory_mb if state.full else settings.reserved_host_memory_mb + state.overhead_mb
    shared, dedicated = get_cpu_sets(state, settings)
    inventory = {
        "VCPU": _build_inventory(shared.bit_count(), settings.reserved_host_cpus, settings.cpu_allocation_ratio),
        "PCPU": _build_inventory(dedicated.bit_count(), 0, 1.0),
        "MEMORY_MB": _build_inventory(state.memory_mb, memory_reserved, settings.ram_allocation_ratio),
        "DISK_GB": _build_inventory(state.local_gb, disk_reserved, settings.disk_allocation_ratio),
    }
    initial = {
        "VCPU": settings.initial_cpu_allocation_ratio,
        "PCPU": 1.0,
        "MEMORY_MB": settings.initial_ram_allocation_ratio,
        "DISK_GB": settings.initial_disk_allocation_ratio,
    }
    offered = {name: row for name, row in inventory.items() if row["total"] > 0}
    excluded = {f"COMPUTE_IMAGE_TYPE_{name.upper()}" for name in settings.image_type_exclude_list}
    traits = (capabilities - excluded) | _ALWAYS | ({DISABLED} if disabled else frozenset())
    if any(core.bit_count() > 1 for cell in state.cells for core in cell.cores):
        traits |= {HYPERTHREADING}
    traits |= {name for name, present in state.traits.items() if present}
    cards = build_card_providers(identity, state, settings, used) if settings.report_in_placement else ()
    children = (
        *cards,
        *(_add_configured(row, settings, is_host=False) for row in _build_pools(identity, state, settings)),
    )
    absent = frozenset(name for name, present in state.traits.items() if not present)
    provider = Provider(identity.uuid, identity.node, offered, initial, traits, children, absent)
    return _add_configured(provider, settings, is_host=True)


def _build_pools(identity: HostIdentity, state: HostState, settings: AgentSettings) -> Iterator[Provider]:
    """Build a child provider for each parent of mediated devices and each model of memory encryption, as Nova does."""
    for capacity, resource_class in mdev.list_offered(state.mdevs, settings.mdev_types):
        name = mdev_claims.format_provider_name(identity.node, capacity.parent)
        inventory = {resource_class: _build_inventory(capacity.total, 0, 1.0)}
        uuid, traits = provider_uuid(identity.uuid, name), frozenset({"OWNER_NOVA"})
        yield Provider(uuid, name, inventory, {}, traits, exclusive=True)
    for model, count in sorted(state.encrypted_guests.items()):
        name = f"{identity.node}_{model.replace('-', '_')}"
        inventory = {"MEM_ENCRYPTION_CONTEXT": _build_inventory(count, 0, 1.0) | {"max_unit": 1}}
        traits = frozenset({"OWNER_NOVA", memory_encryption.TRAITS[model]})
        yield Provider(provider_uuid(identity.uuid, name), name, inventory, {}, traits)


def is_own_child(root: Provider, uuid: str, name: str) -> bool:
    """Return whether a provider in a host's tree is of a kind that the agent manages, unlike those of Neutron."""
    suffix = name.removeprefix(f"{root.name}_")
    is_card = uuid in (provider_uuid(root.uuid, suffix), provider_uuid(root.uuid, suffix.lower()))
    return is_card or (suffix != name and _CHILD_SUFFIX.fullmatch(suffix) is not None)


def _add_configured(provider: Provider, settings: AgentSettings, *, is_host: bool) -> Provider:
    """Add the traits and inventories of provider.yaml. Raises ProviderConfigInvalid."""
    config = find_config(settings.provider_configs, provider.uuid, provider.name, is_host=is_host)
    if config is None:
        return provider
    if taken := sorted(config.inventory.keys() & provider.inventory.keys()):
        raise ProviderConfigInvalid(place=config.place, why=f"the agent itself reports {taken[0]} for {provider.name}")
    inventory, traits = {**provider.inventory, **config.inventory}, provider.traits | config.traits
    return replace(provider, inventory=inventory, traits=traits, configured=frozenset(config.inventory))


def build_card_providers(
    identity: HostIdentity, state: HostState, settings: AgentSettings, used: frozenset[str]
) -> tuple[Provider, ...]:
    """Build a child provider for each PCI card with assignable devices, named after the card's address.

    Devices of a physical network are for ports, and get no provider. Raises CardSpecInvalid.
    """
    cards: dict[str, list[AssignableDevice]] = {}
    for item in hardware.list_assignable_devices(state, settings):
        if not item.tags.get("physical_network"):
            cards.setdefault(item.device.parent or item.device.address, []).append(item)
    providers = (_build_card_provider(identity, address, items, address in used) for address, items in cards.items())
    return tuple(_add_configured(provider, settings, is_host=False) for provider in providers)


def _build_card_provider(
    identity: HostIdentity, address: str, card_devices: Sequence[AssignableDevice], is_used: bool
) -> Provider:
    if len({item.device.parent for item in card_devices}) > 1:
        raise CardSpecInvalid(host=identity.host, address=address, how="and its virtual functions; offer one of them")
    traits, *others = {_get_card_traits(item.tags) for item in card_devices}
    if others:
        raise CardSpecInvalid(host=identity.host, address=address, how="with different traits for its functions")
    names = [get_resource_class(item.tags, item.device.vendor_id, item.device.product_id) for item in card_devices]
    inventory = {name: _build_inventory(names.count(name), 0, 1.0) for name in names}
    if card_devices[0].tags.get("one_time_use") == "true":  # only the operator releases it, after cleaning it
        inventory[names[0]]["reserved"] = 1 if is_used else None
    uuid, name = provider_uuid(identity.uuid, address), f"{identity.node}_{address.upper()}"
    absent = frozenset(_TRAITS_OF_TAGS.values()) - traits
    return Provider(uuid, name, inventory, dict.fromkeys(inventory, 1.0), traits, absent=absent)


def _get_card_traits(tags: Mapping[str, str]) -> frozenset[str]:
    implied = {trait for tag, trait in _TRAITS_OF_TAGS.items() if tags.get(tag) == "true"}
    return traits_of(tags) | implied | {"OWNER_NOVA", "COMPUTE_MANAGED_PCI_DEVICE"}


def _build_inventory(total: int, reserved: int, ratio: float | None) -> dict[str, Any]:
    return {
        "total": total,
        "reserved": min(reserved, total),
        "min_unit": 1,
        "max_unit": total,
        "step_size": 1,
        "allocation_ratio": ratio,
    }


def merge_inventory(desired: Provider, existing: Mapping[str, Mapping[str, Any]]) -> dict[str, dict[str, Any]]:
    """Merge a provider's desired inventory with its existing inventory in Placement.

    Each allocation ratio is the configured one, else the existing one, else the initial one. Resource classes that the
    agent does not manage are preserved.
    """
    others = {} if desired.exclusive else existing
    merged = {name: dict(row) for name, row in others.items() if name not in desired.initial_ratios}
    for name, row in desired.inventory.items():
        ratio = row["allocation_ratio"]
        if ratio is None:
            ratio = existing.get(name, {}).get("allocation_ratio", desired.initial_ratios[name])
        reserved = existing.get(name, {}).get("reserved", 0) if row["reserved"] is None else row["reserved"]
        merged[name] = {**row, "allocation_ratio": ratio, "reserved": reserved}
    return merged


def merge_traits(desired: Provider, existing: Iterable[str]) -> frozenset[str]:
    """Return a provider's desired traits, plus the existing traits that the agent does not manage."""
    return desired.traits | {name for name in existing if not _is_managed(name) and name not in desired.absent}


def to_document(desired: Provider) -> dict[str, Any]:
    """Return a new root provider as Placement's operation for many providers takes it."""
    inventories = merge_inventory(desired, {})
    return {"uuid": desired.uuid, "name": desired.name, "inventories": inventories, "traits": sorted(desired.traits)}


def _is_managed(trait: str) -> bool:
    return trait.startswith("COMPUTE_") or trait in _ALWAYS or trait == HYPERTHREADING


def build_host_report(
    identity: HostIdentity,
    state: HostState,
    usage: Usage,
    settings: AgentSettings,
    left: FreeResources = NO_FREE_RESOURCES,
) -> HostReport:
    """Build a host's compute node record. Its usage includes the resources reserved for the host.

    left: the host's free NUMA and PCI resources.
    """
    disk_reserved = -(-settings.reserved_host_disk_mb // 1024)
    return HostReport(
        host=identity.host,
        node=identity.node,
        uuid=identity.uuid,
        hypervisor_type=identity.hypervisor_type,
        hypervisor_version=identity.hypervisor_version,
        vcpus=get_cpu_sets(state, settings)[0].bit_count() if settings.vcpu_pin_set else state.vcpus,
        memory_mb=state.memory_mb,
        local_gb=state.local_gb,
        host_ip=identity.host_ip,
        cpu_info=dict(identity.cpu_info),
        vcpus_used=usage.vcpus + settings.reserved_host_cpus,
        memory_mb_used=state.memory_mb if state.full else usage.memory_mb + settings.reserved_host_memory_mb,
        local_gb_used=state.local_gb if state.full else usage.disk_gb + disk_reserved,
        running_vms=usage.guests,
        disk_available_least=state.free_disk_gb,
        supported_instances=identity.supported_instances,
        stats={"num_instances": usage.guests, "kilonova_release": __version__}
        | ({"booted_at": identity.booted_at} if identity.booted_at else {})
        | held_devices.to_stats(left.held_devices),
        cpu_allocation_ratio=settings.cpu_allocation_ratio or settings.initial_cpu_allocation_ratio,
        ram_allocation_ratio=settings.ram_allocation_ratio or settings.initial_ram_allocation_ratio,
        disk_allocation_ratio=settings.disk_allocation_ratio or settings.initial_disk_allocation_ratio,
        numa_topology=left.numa_topology,
        pci_stats=left.pci_stats,
    )


def fingerprint_report(report: HostReport) -> bytes:
    """Return a hash of a host's resource report, to detect changes. The hash is stable across restarts."""
    return _digest(_encode(report))


def _digest(data: bytes) -> bytes:
    return hashlib.blake2b(data, digest_size=8).digest()
