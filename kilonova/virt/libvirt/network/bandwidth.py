"""Limits the traffic that guests send through taps on Open vSwitch (`quota:vif_outbound_*`).

libvirt would add an ingress qdisc to the tap. Open vSwitch owns that qdisc on its ports, and replaces it with what its
database says after each change of the link, such as QEMU opening the tap. So the limit goes into that database. It is
written after QEMU has started, because libvirt deletes all qdiscs of a tap when it applies an inbound limit.
"""

from __future__ import annotations

import logging
import subprocess
from collections.abc import Sequence
from typing import Final

from kilonova.bus.guest import GuestSpec, Vif
from kilonova.core.errors import KilonovaError
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.domain_xml import properties
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.network import bindings, os_vif_ports

LOG = logging.getLogger(__name__)

OVS_VSCTL: Final = ("ovs-vsctl", "--timeout=60")
REPAIR_SECONDS: Final = 60.0

_COLUMNS: Final = ("ingress_policing_rate", "ingress_policing_burst")
_MAX_RATE: Final = 34_000_000  # kbit/s; Open vSwitch 3.1 keeps bytes a second in 32 bits
_MAX_BURST: Final = 4_000_000  # kbit, for the same reason
_NO_LIMIT: Final = (0, 0)
_QOS_OWNER: Final = "external-ids:owner=kilonova"


def apply(host: Hypervisor, spec: GuestSpec, vifs: Sequence[Vif]) -> None:
    """Limit ports that QEMU has just opened. A failure is only logged: the guest runs, and `repair` tries again."""
    _limit_ports(host, spec, vifs, renew=True)


def release(host: Hypervisor, spec: GuestSpec, vif: Vif) -> None:
    """Remove a port's limit before QEMU starts. Raises OSError and SubprocessError.

    Domains of Nova and of earlier releases have it in their XML, and libvirt fails if the qdisc appears meanwhile.
    """
    limit, tap = _get_limit(spec, vif), host.get_tap_name(vif.id)
    if limit is not None and _read(host, tap) == limit:
        _write(host, tap, _NO_LIMIT)


def repair(host: Hypervisor) -> None:
    """Limit running guests' ports that lack their limit. Neutron's QoS extension resets ports without a policy."""
    try:
        with errors.translate(host.name), host.connection.lease():
            for domain, record in domains.list_with_records(host):
                if domain.ID() != -1:
                    _limit_ports(host, record.spec, record.spec.vifs, renew=False)
    except KilonovaError as error:
        LOG.info("The bandwidth limits on %s cannot be checked now: %s", host.name, error)


def protect_inbound_limit(host: Hypervisor, spec: GuestSpec, tap: str) -> None:
    """Give a port the QoS type linux-noop, as os-vif does. Else a restart of Open vSwitch deletes libvirt's qdisc."""
    if not properties.INBOUND_AVERAGE.get_value(spec):
        return
    if host.run([*OVS_VSCTL, "get", "Port", tap, "qos"]).strip() == "[]":
        found = host.run([*OVS_VSCTL, "--bare", "--columns=_uuid", "find", "QoS", _QOS_OWNER]).split()
        creation = () if found else ("--id=@new", "create", "QoS", "type=linux-noop", _QOS_OWNER, "--")
        host.run([*OVS_VSCTL, "--", *creation, "set", "Port", tap, f"qos={found[0] if found else '@new'}"])


def _limit_ports(host: Hypervisor, spec: GuestSpec, vifs: Sequence[Vif], *, renew: bool) -> None:
    for vif in vifs:
        if (limit := _get_limit(spec, vif)) is None:
            continue
        tap = host.get_tap_name(vif.id)
        try:
            if renew:  # Open vSwitch does not notice that libvirt has deleted the qdisc
                release(host, spec, vif)
            if not 0 < _read(host, tap)[0] <= limit[0]:  # a stricter policy of Neutron stays
                _write(host, tap, limit)
        except (OSError, subprocess.SubprocessError) as error:
            LOG.warning("Port %s of guest %s has no outbound limit yet: %s", vif.id, spec.uuid, error)


def _get_limit(spec: GuestSpec, vif: Vif) -> tuple[int, int] | None:
    """Return the rate in kbit/s and the burst in kbit, which are those that libvirt would give to `tc`."""
    average = properties.OUTBOUND_AVERAGE.get_value(spec) if bindings.has_tap_on_open_vswitch(vif) else None
    if not average:
        return None
    burst = properties.OUTBOUND_BURST.get_value(spec) or average
    return min(average * 8, _MAX_RATE), min(burst * 8, _MAX_BURST)


def _read(host: Hypervisor, tap: str) -> tuple[int, ...]:
    if host.os_vif is not None:
        return tuple(os_vif_ports.read_interface(host, tap, _COLUMNS))
    return tuple(map(int, host.run([*OVS_VSCTL, "get", "Interface", tap, *_COLUMNS]).split()))


def _write(host: Hypervisor, tap: str, limit: tuple[int, int]) -> None:
    values = dict(zip(_COLUMNS, limit, strict=True))
    if host.os_vif is not None:
        os_vif_ports.update_interface(host, tap, values)
    else:
        host.run([*OVS_VSCTL, "set", "Interface", tap, *(f"{column}={value}" for column, value in values.items())])
