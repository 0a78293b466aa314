"""Fixtures: a host that changes between Nova and an agent. `release` makes its guests Nova's."""

import os
import subprocess
from contextlib import closing
from dataclasses import replace
from unittest.mock import Mock

import pytest

from kilonova.bus.adoption import Adoption
from kilonova.core import context, ids
from kilonova.virt.libvirt.driver import LibvirtDriver
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host.adopted_host import AdoptedHost
from kilonova.virt.libvirt.host.connection import Connection
from kilonova.virt.libvirt.network import interfaces
from kilonova.virt.libvirt.nova import adoption, release

HOST = "one"


class Takeover:
    """A host, and the conductor's part. specs: of the servers on the host. reasons: why guests are set aside."""

    def __init__(self, hosts, driver, state):
        self.hosts, self.state, self.specs, self.reasons = hosts, state, {}, None
        self._host = replace(driver.hypervisor(HOST), node_uuid=ids.new_uuid())
        AdoptedHost.create(state, "node", self._host.node_uuid)

    @property
    def host(self):
        return replace(self._host, adopted=AdoptedHost.find(self.state))

    def change(self, keys=None, **settings):
        self._host = replace(
            self._host, keys=keys or self._host.keys, settings=replace(self._host.settings, **settings)
        )

    def change_host(self, **changes):
        self._host = replace(self._host, **changes)

    def open_driver(self):
        return closing(LibvirtDriver([replace(self.host, connection=Connection(self.host.connection.uri))]))

    def boot(self, *specs):
        """Start guests, and return their domains."""
        with self.open_driver() as driver:
            for spec in specs:
                driver.start(HOST, self.specs.setdefault(spec.uuid, spec))
        return [domains.get(self.host, spec.uuid) for spec in specs]

    def give_back(self):
        assert release.find_obstacles(self.host)[1] == []
        release.release(self.host)
        if self.host.adopted:
            self.host.adopted.delete()

    def start_agent(self):
        """Adopt the host as an agent does at its start, and return the guests that are set aside."""
        if adoption.is_due(self.host, is_first_start=False):
            adoption.adopt(self.host, self.state, self._answer)
        assert self.host.set_aside.keys() == self.reasons.keys()
        return set(self.reasons)

    def _answer(self, request):
        self.reasons = self.reasons if request.set_aside is None else request.set_aside
        return Adoption("node", guests=tuple(self.specs[uuid] for uuid in request.guests if uuid in self.specs))

    def run(self, command, **variables):
        """Run a line in a shell whose virsh reaches the host, and return its output."""
        variables = os.environ | variables | {"VIRSH_DEFAULT_CONNECT_URI": self.host.connection.uri}
        result = subprocess.run(["sh", "-c", command], env=variables, capture_output=True, text=True, check=False)
        assert result.returncode == 0, f"{command}: {result.stdout}{result.stderr}"
        return result.stdout


@pytest.fixture
def takeover(hosts, driver, tmp_path):
    yield (made := Takeover(hosts, driver, tmp_path))
    for domain in made.host.connection.get().listAllDomains():
        domains.stop(domain)
        made.host.get_directory(server := domain.UUIDString()).delete()
        domains.undefine(domain)
        interfaces.unplug_guest(made.host, server, ())
    for secret in made.host.connection.get().listAllSecrets():
        secret.undefine()


@pytest.fixture
def tpm_spec(hosts, takeover, monkeypatch):
    """A guest whose host keeps the key of its TPM."""
    monkeypatch.setattr("kilonova.clients.keys.is_installed", lambda: True)  # the key manager is a mock
    stored = {}
    takeover.change(Mock(store=lambda _name, value, _token: stored.setdefault(value, ids.new_uuid())))
    specs = {"hw:tpm_version": "2.0", "hw:tpm_secret_security": "host"}
    with context.preserved():
        context.Context(project_id="project", auth_token="token").update_store()
        yield hosts.guest(strict=True, flavor={"extra_specs": specs})
