"""Access to the cloud of tests/openstack/cloud from its controller: the APIs as a user, and the machines as root."""

import os
import subprocess
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from keystoneauth1 import adapter, session
from keystoneauth1.identity import v3

from kilonova.api.compute.versions import VERSIONS
from kilonova.http.versions import format_version
from tests.support.waiting import wait_until

CLOUD = Path(__file__).with_name("cloud")
ETC = Path(os.environ.get("KILONOVA_TEST_OPENSTACK", "")) / "etc"
HOSTS = ("host1", "host2")
ADDRESSES = {"host1": "198.51.100.1", "host2": "198.51.100.2"}
PATIENCE = float(os.environ.get("KILONOVA_TEST_PATIENCE", "300"))


wait_long = partial(wait_until, seconds=PATIENCE, interval=0.3, backoff=2)
"""`wait_until` with a timeout and polling intervals that suit QEMU guests."""


def output(*command):
    """Return what a command prints, which must succeed."""
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE)
    assert done.returncode == 0, f"{command} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout.strip()


def control(*words):
    """Run a verb of tests/openstack/cloud, and return what it prints."""
    return output(CLOUD, *words)


def read_manual(page, heading, number=1):
    """Return a block of code from a section of a page in docs/deploy."""
    return control("call", "manual", f"deploy/{page}", heading, str(number))


def account(group, user, project="service"):
    """An option group with the credentials of a user."""
    return (
        f"[{group}]\nauth_type = password\nauth_url = {os.environ['OS_AUTH_URL']}\ncafile = {ETC}/ca.pem\n"
        f"username = {user}\npassword = {os.environ['OS_PASSWORD']}\nproject_name = {project}\n"
        "user_domain_id = default\nproject_domain_id = default\n"
    )


def other_host(host):
    return HOSTS[1 - HOSTS.index(host)]


@contextmanager
def failed(project, host):
    """Kill a host's agent, and mark its service as down."""
    compute, agent = project.admin.compute, f"kn-agent{host[-1]}"
    (service,) = compute.get(f"/os-services?host={host}&binary=nova-compute")["services"]
    control("signal", "KILL", agent)
    try:
        compute.put(f"/os-services/{service['id']}", {"forced_down": True})
        yield
    finally:
        control("start", agent)
        wait_long(lambda: compute.send("PUT", f"/os-services/{service['id']}", {"forced_down": False}).ok)


def await_heartbeats(admin):
    """Wait for the next heartbeat of each host."""

    def read_heartbeats():
        return {
            row["host"]: row["updated_at"] for row in admin.compute.get("/os-services?binary=nova-compute")["services"]
        }

    before = read_heartbeats()
    wait_long(lambda: not before.items() & read_heartbeats().items(), explain=lambda: control("status"))


def restart_agent(host):
    control("stop", f"kn-agent{host[-1]}")
    control("start", f"kn-agent{host[-1]}")


@contextmanager
def agents_with(options, hosts=HOSTS):
    """Run the agents of some hosts with more options, given as the text of a configuration file."""
    files = {host: ETC / f"agent{host[-1]}.conf" for host in hosts}
    before = {host: file.read_text() for host, file in files.items()}
    try:
        for host, file in files.items():
            file.write_text(f"{before[host]}\n{options}\n")
            restart_agent(host)
        yield
    finally:
        for host, file in files.items():
            file.write_text(before[host])
            restart_agent(host)


def virsh(host, *words):
    return control("on", host, "virsh", *words)


class Refused(AssertionError):
    """A response with a status of 400 or more."""


class Service:
    """One API. Methods return the decoded body, and raise Refused."""

    def __init__(self, login, kind, prefix="", version=None, header="OpenStack-API-Version"):
        self._api = adapter.Adapter(login, service_type=kind, interface="public", raise_exc=False)
        self._prefix = prefix
        self._headers = {header: version} if version else {}

    def send(self, method, path, body=None):
        return self._api.request(self._prefix + path, method, json=body, headers=dict(self._headers))

    def upload(self, path, data, **headers):
        headers = {"Content-Type": "application/octet-stream"} | headers
        self._api.put(self._prefix + path, data=data, headers=headers).raise_for_status()

    def set_property(self, image, name, value):
        headers = {"Content-Type": "application/openstack-images-v2.1-json-patch"}
        patch = [{"op": "add", "path": f"/{name}", "value": value}]
        self._api.patch(f"{self._prefix}/images/{image}", json=patch, headers=headers).raise_for_status()

    def call(self, method, path, body=None):
        response = self.send(method, path, body)
        if not response.ok:
            raise Refused(f"{method} {path}: {response.status_code} {response.text}")
        return response.json() if response.content and "json" in response.headers["Content-Type"] else None

    def get(self, path):
        return self.call("GET", path)

    def post(self, path, body):
        return self.call("POST", path, body)

    def put(self, path, body=None):
        return self.call("PUT", path, body)

    def delete(self, path):
        return self.call("DELETE", path)

    def create(self, kind, /, **fields):
        """Create a resource whose collection is named after it, and return it."""
        return self.post(f"/{kind.replace('_', '-')}s", {kind: fields})[kind]

    def lacks(self, path):
        return self.send("GET", path).status_code == 404


class User:
    """A user's session in a project."""

    def __init__(self, name, project):
        domains = {"user_domain_id": "default", "project_domain_id": "default"}
        password = v3.Password(
            os.environ["OS_AUTH_URL"],
            username=name,
            password=os.environ["OS_PASSWORD"],
            project_name=project,
            **domains,
        )
        login = session.Session(password, verify=os.environ["OS_CACERT"], timeout=PATIENCE)
        self.identity = Service(login, "identity")
        self.compute = Service(login, "compute", version=f"compute {format_version(VERSIONS.maximum)}")
        self.compute_2_13 = Service(login, "compute", version="compute 2.13")
        self.placement = Service(login, "placement", version="placement 1.39")
        self.image = Service(login, "image", "/v2")
        self.network = Service(login, "network", "/v2.0")
        self.volume = Service(login, "block-storage", version="volume 3.70")
        self.share = Service(login, "shared-file-system", version="2.82", header="X-OpenStack-Manila-API-Version")
        self.accelerator = Service(login, "accelerator")
        self.orchestration = Service(login, "orchestration")
        self.load_balancer = Service(login, "load-balancer", "/v2")
        self.dns = Service(login, "dns", "/v2")
        self.baremetal = Service(login, "baremetal", "/v1", version="baremetal 1.90")
