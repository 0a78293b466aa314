"""The message of an agent that finds Nova's domains. tests/guests/test_ownership.py tries it with libvirt."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host import nova_domains

XML = "<domain><metadata><nova:instance xmlns:nova='http://openstack.org/xmlns/libvirt/nova/1.1'/></metadata></domain>"


def test_the_refusal_names_the_first_domains_and_counts_the_others(monkeypatch):
    for module in (domains, nova_domains):
        monkeypatch.setattr(module, "libvirt", SimpleNamespace(VIR_ERR_NO_DOMAIN=42))
    names = [f"instance-{number}".__str__ for number in range(8)]
    found = [SimpleNamespace(name=name, UUIDString=name, XMLDesc=lambda _flags: XML) for name in names]
    connection = SimpleNamespace(get=lambda: SimpleNamespace(listAllDomains=lambda: found))
    with pytest.raises(nova_domains.NovaDomainsFound, match=r"host one, .*: instance-0, .*instance-4 and 2 more\."):
        nova_domains.check_absent(SimpleNamespace(name="one", connection=connection, set_aside={"instance-7": None}))
