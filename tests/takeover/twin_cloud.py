"""Runs `kilonova up --from-nova` as a subprocess, and uses the twin as its administrator."""

import io
import json
import zipfile
from contextlib import redirect_stderr, redirect_stdout

from kilonova.cmd.main import main
from kilonova.http.transport import SocketTransport
from tests.support.api_client import send
from tests.support.cloud_process import CloudProcess, login
from tests.support.waiting import wait_until

_VERSIONS = {"compute": "2.96", "placement": "1.39", "block-storage": None, "network": None, "image": None}


def run_command(*words):
    """Run a command in this process. Return its exit code, and what it has printed."""
    with redirect_stdout(io.StringIO()) as printed, redirect_stderr(printed):
        code = main([str(word) for word in words])
    return code, printed.getvalue()


class TwinCloud(CloudProcess):
    def start(self, *options):
        """Start the twin, and return what it has printed."""
        lines = super().start(*map(str, options))
        self._token, self._urls = login(self.cloud("kilonova-admin"))
        return "\n".join(lines)

    def kilonova(self, *words):
        code, printed = run_command(*words, "--state-dir", self.state_dir)
        assert code == 0, printed
        return printed

    def output(self, *words):
        """Return what a command prints, also if its answer is no."""
        return run_command(*words, "--state-dir", self.state_dir)[1]

    def ask(self, *words):
        return json.loads(self.output(*words, "-f", "json"))

    def send(self, method, path, body=None, kind="compute"):
        version = {"OpenStack-API-Version": f"{kind} {_VERSIONS[kind]}"} if _VERSIONS[kind] else {}
        return send(SocketTransport(), method, self._urls[kind] + path, body, {"X-Auth-Token": self._token} | version)

    def call(self, method, path, body=None, kind="compute"):
        response = self.send(method, path, body, kind)
        assert response.status < 300, (path, response.body)
        return response.body

    def get(self, path, kind="compute"):
        return self.call("GET", path, None, kind)

    def list_servers(self):
        """Return the servers by id. Only a list of deleted servers has the soft-deleted ones."""
        lists = [self.get(f"/servers/detail?all_tenants=1&deleted={flag}")["servers"] for flag in (False, True)]
        return {server["id"]: server for servers in lists for server in servers}

    def wait_for(self, server, status):
        def reached():
            shown = self.get(f"/servers/{server}")["server"]
            assert "ERROR" not in {shown["status"]} - {status}, shown.get("fault")
            return (shown["status"], shown["OS-EXT-STS:task_state"]) == (status, None) and shown

        return wait_until(reached)

    def act(self, server, action, then):
        self.call("POST", f"/servers/{server}/action", action)
        return self.wait_for(server, then)

    def find_in_files(self, secrets):
        """Return the (file, secret) pairs in the state directory, including the contents of its archive."""
        files = {path.name: path.read_bytes() for path in self.state_dir.rglob("*") if path.is_file()}
        with zipfile.ZipFile(self.state_dir / "twin.zip") as archive:
            files |= {f"twin.zip/{name}": archive.read(name) for name in archive.namelist()}
        return [(name, secret) for name, data in files.items() for secret in secrets if secret.encode() in data]


def describe_providers(get):
    """Return all that Placement has, by provider. get: sends a GET request to its API."""
    parts = ("inventories", "usages", "traits", "aggregates", "allocations")
    described = {}
    for row in get("/resource_providers")["resource_providers"]:
        facts = {part: get(f"/resource_providers/{row['uuid']}/{part}")[part] for part in parts}
        facts |= {part: sorted(facts[part]) for part in ("traits", "aggregates")}
        described[row["uuid"]] = facts | {"name": row["name"], "parent": row["parent_provider_uuid"]}
    return described
