"""Compares CPUs with the host's: the configured one at startup, and that of a guest before a live migration."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator
from typing import Final
from xml.etree import ElementTree as ET

from kilonova.conf.load import ConfigError
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.domain_xml.cpu import build_cpu_model
from kilonova.virt.libvirt.domain_xml.elements import add, to_text
from kilonova.virt.libvirt.domain_xml.machine import ARCHITECTURE
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import libvirt
from kilonova.virt.live_migration import CannotMigrate

LOG = logging.getLogger(__name__)

_HOST_MODEL: Final = "cpu/mode[@name='host-model']"
_DEFAULT_MODEL: Final = "qemu64"
_ONLY_ON_REQUEST: Final = "topoext"  # QEMU emulates it for EPYC models on any host, but leaves it out of the host model
_NOT_MIGRATABLE: Final = "invtsc"  # the host model has it, but QEMU leaves it out of host-passthrough


def find_model(host: Hypervisor) -> str | None:
    """Return libvirt's spelling of the first of `cpu_models`; None without that option. Raises ConfigError."""
    return _get_spelling(host, host.settings.cpu_models[0]) if host.settings.cpu_models else None


def list_guest_flags(host: Hypervisor, domain_caps: ET.Element) -> set[str]:
    """Return the CPU flags that guests see: those of their CPU model, adjusted by host features and options."""
    configured = build_cpu_model(host.settings, find_model(host))
    like_host = configured.get("mode", "").startswith("host-")
    return _expand(host, *(domain_caps.iterfind(_HOST_MODEL) if like_host else ()), configured)


def check_options(host: Hypervisor, host_caps: ET.Element, domain_caps: ET.Element) -> None:
    """Raise ConfigError if no guest can start with `cpu_models` and `cpu_model_extra_flags`; log lesser problems."""
    for warning in compare_options(host, host_caps, domain_caps):
        LOG.warning("%s", warning)


def compare_options(host: Hypervisor, host_caps: ET.Element, domain_caps: ET.Element) -> Iterator[str]:
    """Yield the problems of the CPU options with which guests may still start. Raises ConfigError for the others.

    `compareHypervisorCPU` would reject CPUs that work: libvirt's models have flags that QEMU's lack, such as monitor
    and mpx, and QEMU reports some flags, such as topoext, only if a guest asks for them.
    """
    settings = host.settings
    if settings.skip_cpu_compare_at_startup:
        return
    models = [_get_spelling(host, name) for name in settings.cpu_models]
    if settings.cpu_mode == "none" and settings.cpu_model_extra_flags:
        yield "[libvirt] cpu_model_extra_flags has no effect with cpu_mode = none"
    _check_flag_names(host)
    if settings.emulated or domain_caps.find(f"{_HOST_MODEL}/model") is None:
        return
    offered = _expand(host, *domain_caps.iterfind(_HOST_MODEL))
    for position, model in enumerate(models or [None]):
        cpu = build_cpu_model(settings, model)
        is_usable = domain_caps.find(f"cpu/mode[@name='custom']/model[@usable='yes'][.='{model}']") is not None
        missing = (_expand(host, cpu) if model and not is_usable else _list_enabled([cpu])) - offered
        absent = missing and missing - _expand(host, *host_caps.iterfind("host/cpu"))
        source = f"cpu_models ({model}) and cpu_model_extra_flags" if model else "cpu_model_extra_flags"
        if absent and model and position == 0:
            raise ConfigError(
                f"The host's CPU lacks flags of [libvirt] {source}: {', '.join(sorted(absent))}. Choose a model that "
                "`virsh domcapabilities` lists as usable, or set [workarounds] skip_cpu_compare_at_startup."
            )
        if missing:
            yield f"KVM does not report these flags of [libvirt] {source}: {', '.join(sorted(missing))}"


def describe_passthrough(host: Hypervisor, domain: ET.Element) -> str | None:
    """Return the CPU of a running guest with host-passthrough as a model with features; None for other guests.

    It is what KVM can give to guests. The physical CPU has more flags, which not even an equal host would offer.
    """
    if domain.find("cpu[@mode='host-passthrough']") is None:
        return None
    machine = next(domain.iterfind("os/type")).attrib["machine"]
    capabilities = host.connection.get().getDomainCapabilities(None, None, machine, domain.attrib["type"])
    if (host_model := ET.fromstring(capabilities).find(f"{_HOST_MODEL}[model]")) is None:
        return None
    cpu = ET.Element("cpu", mode="custom", match="exact")
    cpu.extend(child for child in host_model if child.tag in ("model", "vendor"))
    policies = _get_policies([host_model]) | {_NOT_MIGRATABLE: "disable"}
    policies |= {name: policy for name, policy in _get_policies(domain.findall("cpu")).items() if policy == "disable"}
    for name, policy in policies.items():
        add(cpu, "feature", policy=policy, name=name)
    return to_text(cpu)


def check_incoming(host: Hypervisor, cpu: str | None, machine: str) -> None:
    """Raise CannotMigrate unless this host offers all features of an incoming guest's CPU, given as XML."""
    if host.settings.skip_cpu_compare_on_dest:
        return
    if cpu is None:  # host-passthrough on a source of an earlier release
        LOG.warning("The CPU of an incoming guest cannot be compared with that of %s: it is unknown", host.name)
        return
    with errors.translate(host.name, CannotMigrate):
        compared, strict = _remove_unreported_flag(cpu), libvirt.VIR_CONNECT_COMPARE_CPU_FAIL_INCOMPATIBLE
        host.connection.get().compareHypervisorCPU(None, None, machine, host.settings.virt_type, compared, strict)


def _remove_unreported_flag(xml: str) -> str:
    cpu = ET.fromstring(xml)
    for feature in cpu.findall(f"feature[@name='{_ONLY_ON_REQUEST}'][@policy='require']"):
        cpu.remove(feature)
    return to_text(cpu)


def _get_spelling(host: Hypervisor, model: str) -> str:
    for name in host.connection.get().getCPUModelNames(ARCHITECTURE):
        if name.lower() == model.lower():
            return str(name)
    raise ConfigError(f"[libvirt] cpu_models has {model}, which `virsh cpu-models {ARCHITECTURE}` does not list.")


def _check_flag_names(host: Hypervisor) -> None:
    for flag in _get_policies([build_cpu_model(host.settings)]) if host.settings.cpu_model_extra_flags else ():
        try:
            _request_baseline(host, _DEFAULT_MODEL, flag)
        except libvirt.libvirtError as error:
            if errors.is_connection_lost(error):
                raise
            raise ConfigError(f"[libvirt] cpu_model_extra_flags has {flag}, which libvirt refuses: {error}") from error


def _expand(host: Hypervisor, *layers: ET.Element) -> set[str]:
    """Return the flags of the first layer's model, after each layer has added and removed its features."""
    model = layers[0].findtext("model", _DEFAULT_MODEL)
    return _list_enabled([_request_baseline(host, model), *layers])


def _list_enabled(layers: Iterable[ET.Element]) -> set[str]:
    return {flag for flag, policy in _get_policies(layers).items() if policy != "disable"}


def _get_policies(layers: Iterable[ET.Element]) -> dict[str, str]:
    features = (feature for layer in layers for feature in layer.iterfind("feature"))
    return {feature.attrib["name"]: feature.get("policy", "require") for feature in features}


def _request_baseline(host: Hypervisor, model: str, *flags: str) -> ET.Element:
    cpu = ET.Element("cpu")
    add(cpu, "arch", ARCHITECTURE)
    add(cpu, "model", model)
    for flag in flags:
        add(cpu, "feature", name=flag)
    expand = libvirt.VIR_CONNECT_BASELINE_CPU_EXPAND_FEATURES
    return ET.fromstring(host.connection.get().baselineCPU([to_text(cpu)], expand))
