"""Validation that a flavor's extra specs and an image's properties are compatible."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from kilonova.core.errors import Invalid
from kilonova.core.image_properties import is_true
from kilonova.core.numa import cpu_topology
from kilonova.core.numa.guest_topology import TopologyInvalid, build_guest_topology, parse_number
from kilonova.core.pci.requests import Alias, PciRequest, from_flavor
from kilonova.core.scheduling.request_spec import FlavorSpec, ImageSpec

_BOOLEAN_KEYS: Final = ("hw:pmu", "hw:virtio_packed_ring", "hw:ephemeral_encryption", "hw:mem_encryption")
_STRING_KEYS: Final = (
    "hw:ephemeral_encryption_format", "hw:mem_encryption_model", "hw:tpm_version", "hw:tpm_model",
    "hw:maxphysaddr_mode", "hw:sound_model", "hw:usb_model", "hw:redirected_usb_ports", "os:secure_boot",
)  # fmt: skip


class FlavorImageConflict(Invalid):
    """Flavor and image contradict each other, or combine features that exclude each other."""

    code, message = "guest_impossible", "{why}"


def check(
    flavor: FlavorSpec, image: ImageSpec, aliases: Mapping[str, Alias], *, strict: bool = False
) -> tuple[PciRequest, ...]:
    """Validate that a flavor and an image are compatible, and return the server's PCI requests.

    strict: also make the checks that not all stored servers pass; see `Server.strict_hardware`.
    Raises FlavorImageConflict, TopologyInvalid, AliasUnknown, AliasRequestInvalid.
    """
    specs, properties = flavor.extra_specs, image.properties
    build_guest_topology(flavor.vcpus, flavor.memory_mb, specs, properties, strict=strict)
    if strict:
        cpu_topology.get_constraints(specs, properties)
    for key in _BOOLEAN_KEYS + (("hw:vif_multiqueue_enabled",) if flavor.vcpus > 1 else ()):
        if _is_set_in_both(specs, properties, key) and is_true(specs[key]) != is_true(
            properties[_to_property_name(key)]
        ):
            _raise_mismatch(key)
    for key in _STRING_KEYS:
        if _is_set_in_both(specs, properties, key) and _normalize(specs[key]) != _normalize(
            properties[_to_property_name(key)]
        ):
            _raise_mismatch(key)
    _check_serial_ports(specs, properties, strict=strict)
    _check_tpm(specs, properties, strict=strict)
    _check_encrypted_memory(specs, properties)
    return from_flavor(specs, properties, aliases)


def _to_property_name(key: str) -> str:
    return key.replace(":", "_", 1)


def _is_set_in_both(specs: Mapping[str, str], properties: Mapping[str, Any], key: str) -> bool:
    return key in specs and properties.get(_to_property_name(key)) is not None


def _get_setting(specs: Mapping[str, str], properties: Mapping[str, Any], key: str) -> str:
    return _normalize(specs.get(key) or properties.get(_to_property_name(key)) or "")


def _normalize(value: Any) -> str:
    return str(value).strip().lower()


def _raise_mismatch(key: str) -> None:
    raise FlavorImageConflict(why=f"The flavor's {key} and the image's {_to_property_name(key)} must be equal.")


def _check_serial_ports(specs: Mapping[str, str], properties: Mapping[str, Any], *, strict: bool) -> None:
    try:
        limit = parse_number(specs.get("hw:serial_port_count") or None, "hw:serial_port_count")
        requested = parse_number(properties.get("hw_serial_port_count"), "hw_serial_port_count")
    except TopologyInvalid:
        if strict:
            raise
        return
    if limit and requested and requested > limit:
        raise FlavorImageConflict(
            why=f"The image's hw_serial_port_count {requested} is above the flavor's limit of {limit}."
        )


def _check_tpm(specs: Mapping[str, str], properties: Mapping[str, Any], *, strict: bool) -> None:
    model, tpm_version = (_get_setting(specs, properties, key) for key in ("hw:tpm_model", "hw:tpm_version"))
    if strict and tpm_version not in ("", "1.2", "2.0"):
        raise FlavorImageConflict(why=f"hw:tpm_version is {tpm_version}, but must be 1.2 or 2.0.")
    if model == "tpm-crb" and tpm_version != "2.0":
        raise FlavorImageConflict(why="The TPM model tpm-crb needs hw:tpm_version 2.0.")


def _check_encrypted_memory(specs: Mapping[str, str], properties: Mapping[str, Any]) -> None:
    if not is_true(_get_setting(specs, properties, "hw:mem_encryption")):
        return
    model = _get_setting(specs, properties, "hw:mem_encryption_model")
    machine = _normalize(properties.get("hw_machine_type") or "q35")
    for lacking, need in (
        (_normalize(properties.get("hw_firmware_type") or "") != "uefi", "hw_firmware_type=uefi"),
        ("q35" not in machine, "a q35 machine in hw_machine_type"),
        (
            model in ("amd-sev-snp", "intel-tdx") and not is_true(properties.get("hw_firmware_stateless")),
            "hw_firmware_stateless=true",
        ),
        (model == "intel-tdx" and _normalize(properties.get("hw_video_model")) != "none", "hw_video_model=none"),
    ):
        if lacking:
            raise FlavorImageConflict(why=f"Encrypted memory ({model or 'amd-sev'}) needs an image with {need}.")
