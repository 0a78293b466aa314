"""The resources and traits that guest features need from a host: pinned CPUs, encrypted memory, TPM and others.

A feature is enabled by the flavor's extra spec `hw:x` or the image property `hw_x`. If both are set, the extra spec
wins; the API has already rejected requests in which they conflict.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import field

from kilonova.core import aliases, memory_encryption
from kilonova.core.data_classes import dataclass
from kilonova.core.numa.guest_topology import build_guest_topology
from kilonova.core.scheduling.request_spec import RequestSpec

_TRUE = frozenset({"1", "t", "true", "on", "y", "yes"})


@dataclass(frozen=True, slots=True)
class Need:
    """The resources and traits that one feature adds to the unnamed request group."""

    resources: Mapping[str, int] = field(default_factory=dict)
    required: frozenset[str] = frozenset()
    forbidden: frozenset[str] = frozenset()


NOTHING = Need()


def setting(spec: RequestSpec, key: str) -> str | None:
    """Return the flavor's extra spec `family:name`, else the image's property `family_name`, as lower-case text."""
    value = spec.flavor.extra_specs.get(key)
    if value is None:
        value = spec.image.properties.get(key.replace(":", "_", 1))
    return None if value is None else str(value).strip().lower()


def is_enabled(spec: RequestSpec, key: str) -> bool:
    """Return whether the extra spec or image property is set to a true value."""
    return is_true(setting(spec, key))


def is_true(value: object) -> bool:
    """Return whether a setting means true: 1, t, true, on, y or yes."""
    return str(value).strip().lower() in _TRUE


def requires(*traits: str) -> Need:
    """Return a `Need` that requires the given traits and no resources."""
    return Need(required=frozenset(traits))


def needs(spec: RequestSpec, *, pinned: bool = True) -> list[Need]:
    """Return the resources and traits that each enabled guest feature of the request needs.

    pinned: if False, omit the needs of pinned CPUs.
    """
    features = (*_PINNING, *_FEATURES) if pinned else _FEATURES
    return [need for feature in features if (need := feature(spec)) is not NOTHING]


def pins_all_cpus(spec: RequestSpec) -> bool:
    """Return whether every vCPU is pinned to a dedicated host CPU (`hw:cpu_policy=dedicated`)."""
    return setting(spec, "hw:cpu_policy") == "dedicated"


def _get_pinned_cpu_need(spec: RequestSpec) -> Need:
    if setting(spec, "hw:cpu_policy") not in ("dedicated", "mixed"):
        return NOTHING
    flavor = spec.flavor
    topology = build_guest_topology(flavor.vcpus, flavor.memory_mb, flavor.extra_specs, spec.image.properties)
    if topology is None:
        return NOTHING
    floating = sum(cell.cpuset.bit_count() for cell in topology.cells)
    return Need({"PCPU": topology.dedicated_cpus} | ({"VCPU": floating} if floating else {}))


def _get_thread_policy_need(spec: RequestSpec) -> Need:
    policy = setting(spec, "hw:cpu_thread_policy")
    trait = frozenset({"HW_CPU_HYPERTHREADING"})
    if policy == "isolate":
        return Need(forbidden=trait)
    return Need(required=trait) if policy == "require" else NOTHING


def _get_memory_encryption_need(spec: RequestSpec) -> Need:
    model, traits = (
        memory_encryption.get_model(spec.flavor.extra_specs, spec.image.properties),
        memory_encryption.TRAITS,
    )
    if model is None:
        return NOTHING
    return Need({"MEM_ENCRYPTION_CONTEXT": 1}, frozenset({traits.get(model, traits["amd-sev"])}))


def _get_pmem_need(spec: RequestSpec) -> Need:
    labels = spec.flavor.extra_specs.get("hw:pmem")
    if not labels:
        return NOTHING
    counted = Counter(label.strip().upper() for label in labels.split(",") if label.strip())
    return Need({f"CUSTOM_PMEM_NAMESPACE_{label}": amount for label, amount in counted.items()})


def _get_tpm_need(spec: RequestSpec) -> Need:
    version = setting(spec, "hw:tpm_version")
    if version is None:
        return NOTHING
    model = "CRB" if setting(spec, "hw:tpm_model") == "tpm-crb" else "TIS"
    return requires(f"COMPUTE_SECURITY_TPM_{version.replace('.', '_')}", f"COMPUTE_SECURITY_TPM_{model}")


def _get_pci_affinity_need(spec: RequestSpec) -> Need:
    socket = setting(spec, "hw:pci_numa_affinity_policy") == "socket"
    return requires("COMPUTE_SOCKET_PCI_NUMA_AFFINITY") if socket else NOTHING


def _get_secure_boot_need(spec: RequestSpec) -> Need:
    return requires("COMPUTE_SECURITY_UEFI_SECURE_BOOT") if setting(spec, "os:secure_boot") == "required" else NOTHING


_ADDRESS_SPACES = {"passthrough": "COMPUTE_ADDRESS_SPACE_PASSTHROUGH", "emulate": "COMPUTE_ADDRESS_SPACE_EMULATED"}


def _get_address_space_need(spec: RequestSpec) -> Need:
    trait = _ADDRESS_SPACES.get(setting(spec, "hw:maxphysaddr_mode") or "")
    return requires(trait) if trait else NOTHING


def _get_stateless_firmware_need(spec: RequestSpec) -> Need:
    properties = spec.image.properties
    stateless = str(properties.get("hw_firmware_stateless", "")).lower() in _TRUE
    uefi = properties.get("hw_firmware_type") == "uefi"
    return requires("COMPUTE_SECURITY_STATELESS_FIRMWARE") if stateless and uefi else NOTHING


_PINNING: tuple[Callable[[RequestSpec], Need], ...] = (_get_pinned_cpu_need, _get_thread_policy_need)
_FEATURES: tuple[Callable[[RequestSpec], Need], ...] = (
    _get_memory_encryption_need,
    _get_pmem_need,
    _get_tpm_need,
    _get_pci_affinity_need,
    _get_secure_boot_need,
    _get_address_space_need,
    _get_stateless_firmware_need,
)


aliases.install(globals())
