"""Refuses to start the compute agent on a host that has guests created by OpenStack Nova.

The agent would otherwise delete the resources of those guests as orphans.
"""

from __future__ import annotations

from typing import Final

from kilonova.core.errors import Conflict
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import domain_metadata, domains
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt

_NOVA: Final = "{http://openstack.org/xmlns/libvirt/nova/"  # the version of the metadata follows
_MAX_LISTED_NAMES: Final = 5


class NovaDomainsFound(Conflict):
    """The host has libvirt domains that Nova created and Kilonova does not manage."""

    code = "nova_domains_found"
    message = (
        "The agent does not start on host {host}, because libvirt has domains of Nova there: {names}. It adopts them "
        "only after `kilonova import nova --final`, and with the `host` and `state_path` of nova-compute."
    )


def list_domains(host: Hypervisor) -> list[tuple[Domain, bool]]:
    """Return the domains that have Nova's metadata, running or not, each with whether it has Kilonova's too."""
    found = []
    for domain in host.connection.get().listAllDomains():
        with errors.ignore(libvirt.VIR_ERR_NO_DOMAIN):
            tags = [element.tag for element in domains.read_xml(domain).iterfind("metadata/*")]
            if any(tag.startswith(_NOVA) and tag.endswith("}instance") for tag in tags):
                found.append((domain, f"{{{domain_metadata.NAMESPACE}}}guest" in tags))
    return sorted(found, key=lambda entry: str(entry[0].name()))


def check_absent(host: Hypervisor) -> None:
    """Raise NovaDomainsFound if the host has a domain of Nova that is neither adopted nor set aside."""
    foreign = (domain for domain, is_ours in list_domains(host) if not is_ours)
    if names := [domain.name() for domain in foreign if domain.UUIDString() not in host.set_aside]:
        more = f" and {len(names) - _MAX_LISTED_NAMES} more" if len(names) > _MAX_LISTED_NAMES else ""
        raise NovaDomainsFound(host=host.name, names=", ".join(names[:_MAX_LISTED_NAMES]) + more)
