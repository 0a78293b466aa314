"""Checks of libvirt, KVM and the CPU options, and the order of all checks of a libvirt host.

Only the functions that `Report.check` runs may use libvirt or the host's storage, because either can hang.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final
from xml.etree import ElementTree as ET

from kilonova.conf.load import ConfigError
from kilonova.core.concurrency import runtime
from kilonova.operate.doctor.host import apparmor, ceph, initiator, instances_path
from kilonova.operate.doctor.report import CheckFailed, CheckWarning, Report
from kilonova.virt.driver import HypervisorUnreachable
from kilonova.virt.libvirt.host import cpu_compatibility, python_binding, resources
from kilonova.virt.libvirt.host.connection import Connection
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.wiring import libvirt_host

_CONNECTION: Final = "Start libvirtd; [libvirt] connection_uri; this user's group libvirt, or libvirt's auth.conf"
_KVM: Final = "[libvirt] virt_type; `virt-host-validate qemu` tells what KVM lacks"
_CPU: Final = "[libvirt] cpu_mode, cpu_models, cpu_model_extra_flags"
_MAX_SECONDS: Final = 3600
_CLOSE_SECONDS: Final = 1.0


def check(report: Report, conf: Any) -> None:
    """Check the host of a libvirt agent."""
    hosts: list[Hypervisor] = []
    fix = "The access of this user to [DEFAULT] state_path"
    if not report.check("options of libvirt", fix, partial(_create_host, conf, report.seconds, hosts)):
        return
    host, answers = hosts[0], list[ET.Element]()
    try:
        capabilities = answers[0] if report.check("libvirt", _CONNECTION, partial(_connect, host, answers)) else None
        if capabilities is not None:
            if report.check("kvm", _KVM, partial(_check_kvm, host, capabilities)):
                report.check("cpu models", _CPU, partial(_check_cpu, host, capabilities))
            apparmor.check(report, host, capabilities)
        instances_path.check(report, host, capabilities)
        initiator.check(report, host.settings)
        ceph.check(report, host, has_libvirt=capabilities is not None)
    finally:
        runtime.start("doctor", host.connection.close).join(_CLOSE_SECONDS)  # closing waits for the daemon


def _create_host(conf: Any, seconds: float, hosts: list[Hypervisor]) -> str:
    try:
        host = libvirt_host.create_host(conf, Path(conf.state_path))
    except ConfigError as error:
        raise CheckFailed(str(error), "Correct these options") from error
    patience = 2 * int(min(seconds, _MAX_SECONDS)) + 2  # so that only the check's own timeout ends a wait
    hosts.append(replace(host, connection=Connection(host.connection.uri, patience)))
    return f"virt_type = {host.settings.virt_type}, images_type = {host.settings.images_type}"


def _connect(host: Hypervisor, answers: list[ET.Element]) -> str:
    if reason := python_binding.get_import_error():
        raise CheckFailed(reason, "Install python3-libvirt")
    try:
        connection = host.connection.get()
    except HypervisorUnreachable as error:
        raise CheckFailed(f"{host.connection.uri} does not answer: {host.connection.failure or 'timeout'}") from error
    answers.append(ET.fromstring(connection.getCapabilities()))
    version = connection.getLibVersion()
    return f"{host.connection.uri}, version {version // 1_000_000}.{version // 1000 % 1000}.{version % 1000}"


def _check_kvm(host: Hypervisor, capabilities: ET.Element) -> str:
    """Check `virt_type`. libvirt offers KVM only if QEMU, run as the user of guests, was able to use it."""
    resources.read_domain_capabilities(host, capabilities)
    if not host.settings.emulated:
        return "guests run with KVM"
    if resources.has_virt_type(capabilities, "kvm"):
        raise CheckWarning("The host has KVM, but emulates its guests, which is slow.", "[libvirt] virt_type = kvm")
    return "the host has no KVM, and emulates its guests"


def _check_cpu(host: Hypervisor, capabilities: ET.Element) -> str:
    settings, domain_caps = host.settings, resources.read_domain_capabilities(host, capabilities)
    try:
        warnings = list(cpu_compatibility.compare_options(host, capabilities, domain_caps))
        model = cpu_compatibility.find_model(host)
    except ConfigError as error:
        raise CheckFailed(f"The agent would not start: {error}") from error
    if warnings:
        raise CheckWarning(". ".join(warnings) + ".")
    if settings.skip_cpu_compare_at_startup:
        return "not compared, because of [workarounds] skip_cpu_compare_at_startup"
    return f"guests can start with {model or settings.cpu_mode or 'the default cpu_mode'}"
