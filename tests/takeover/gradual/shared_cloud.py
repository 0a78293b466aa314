"""The steps of docs/deploy/migrating-host-by-host.md, on the controller of a cloud with real Nova."""

import json
import shlex
import sys
from pathlib import Path

from tests.openstack.access import ETC, control, wait_long
from tests.takeover.deployment import NOVA_PORTS, ROOT, SPARE_PORTS, Kilonova, run, sql

NAME = "shared"
_LIBVIRT_HOSTS = ("env", f"PATH={Path(__file__).parent}/bin:/usr/bin:/bin", ROOT / "examples/handover/host-command")
_FAKE_HOSTS = (sys.executable, "-m", "tests.takeover.gradual.fake_hosts")
_NOVA_APIS = {"api": "osapi_compute", "metadata": "metadata"}


class SharedCloud(Kilonova):
    """Kilonova beside Nova. options: the text of further options for Kilonova, which may begin within [takeover]."""

    def __init__(self, *, fake_hosts, options=""):
        super().__init__(NAME)
        with self.file.open("a") as file:
            file.write(f"""[takeover]
nova_config_file = {ETC}/nova.conf
nova_api_url = http://controller:{SPARE_PORTS[0]}
nova_metadata_url = http://controller:{SPARE_PORTS[1]}
host_command = {shlex.join(map(str, _FAKE_HOSTS if fake_hosts else _LIBVIRT_HOSTS))}
{options}
""")

    def share(self, computes):
        """Put Kilonova in front of Nova, which keeps all hosts. computes: the processes of nova-compute."""
        self.copy()
        self.compare()
        with (ETC / "nova.conf").open("a") as file:
            file.write("[quota]\ndriver = nova.quota.NoopQuotaDriver\n")
        for (name, application), port in zip(_NOVA_APIS.items(), SPARE_PORTS, strict=True):
            control("call", "serve_nova", f"private-{name}", str(port), "nova", f"nova.wsgi.{application}:application")
        for name, port in zip(_NOVA_APIS, SPARE_PORTS, strict=True):
            control("call", "await_api", f"private-{name}", f"http://controller:{port}")
        run("handover", "start", "--config-file", self.file)
        control("call", "stop_nova_conductor", *computes)
        control("stop", "nova-api", "nova-metadata")
        control("start", "nova-conductor")
        self.start_apis(NOVA_PORTS)
        self.start_workers()
        wait_long(lambda: "Problem" not in self.show_status(), explain=self.show_status)

    def list_words(self, side, *words):
        return ["handover", f"to-{side}", "--config-file", self.file, "-f", "json", *words]

    def hand_to(self, side, *words, code=0):
        """Run `kilonova handover`, and return its report."""
        return json.loads(run(*self.list_words(side, *words), code=code))

    def show_status(self):
        return run("import", "status", "--config-file", self.file)

    def finish(self, *options, code=0):
        return run("import", "finish", "--config-file", self.file, *options, code=code)

    def list_owners(self):
        """Return the side of each host. Raises AssertionError if a server on it has the other."""
        is_novas = "coalesce({}.owner, '') = 'nova'".format
        rows = sql(
            f"SELECT s.host, {is_novas('s')}, coalesce(group_concat(i.uuid), '-') FROM {NAME}_cell1.services s"
            f" LEFT JOIN {NAME}_cell1.instances i ON i.host = s.host AND NOT i.deleted"
            f" AND ({is_novas('i')}) <> ({is_novas('s')}) WHERE s.topic = 'compute' GROUP BY s.id"
        )
        assert [row for row in rows if row[2] != "-"] == []
        return {host: "nova" if flag == "1" else "kilonova" for host, flag, _ in rows}
