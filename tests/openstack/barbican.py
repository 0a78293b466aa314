"""Barbican in the test cloud: secrets, encrypted volume types, and the checks that no key is left over or leaked."""

import base64
import os
import re
import uuid
from contextlib import contextmanager

from keystoneauth1 import adapter, session
from keystoneauth1.identity import v3

from tests.openstack.access import ETC, HOSTS, control, wait_long

LIVE = {"host": None, "block_migration": "auto"}
VERBOSE = """
[DEFAULT]
debug = true
default_log_levels = keystoneauth=DEBUG,barbicanclient=DEBUG,castellan=DEBUG,amqp=WARN,sqlalchemy=WARN
[oslo_messaging_notifications]
driver = log
[notifications]
notification_format = both
bdms_in_notifications = true
[libvirt]
swtpm_enabled = true
"""


@contextmanager
def verbose(more=""):
    """Restart Kilonova with TPMs, with everything in its logs that could show a key, and with `more` options."""
    extra, checkout = ETC / "extra.conf", (ETC.parent / "checkout").resolve()
    before = extra.read_text() if extra.exists() else ""
    if before == VERBOSE + more:
        yield
        return
    try:
        extra.write_text(VERBOSE + more)
        control("restart-kilonova", checkout)
        yield
    finally:
        extra.write_text(before)
        control("restart-kilonova", checkout)


class Barbican:
    """Barbican as one user."""

    def __init__(self, user, project):
        names = {"username": user, "project_name": project, "user_domain_id": "default", "project_domain_id": "default"}
        password = v3.Password(os.environ["OS_AUTH_URL"], password=os.environ["OS_PASSWORD"], **names)
        self._api = adapter.Adapter(session.Session(password, verify=os.environ["OS_CACERT"]), "key-manager")
        self.user_id = self._api.get_user_id()

    @classmethod
    def of_member(cls, project):
        name = project.admin.identity.get(f"/users/{project.user_id}")["user"]["name"]
        return cls(name, name)

    @classmethod
    def of_service(cls):
        return cls("nova", "service")

    def list(self):
        return [
            row["secret_ref"].rpartition("/")[2] for row in self._api.get("/v1/secrets?limit=100").json()["secrets"]
        ]

    def read(self, secret):
        return self._api.get(f"/v1/secrets/{secret}/payload", headers={"Accept": "*/*"}).content

    def store(self, kind, payload):
        body = {"secret_type": kind, "payload": base64.b64encode(payload).decode()}
        body |= {"payload_content_type": "application/octet-stream", "payload_content_encoding": "base64"}
        return self._api.post("/v1/secrets", json=body).json()["secret_ref"].rpartition("/")[2]

    def delete(self, secret):
        self._api.delete(f"/v1/secrets/{secret}?force=true")

    def share(self, secret, user_id):
        self._api.put(f"/v1/secrets/{secret}/acl", json={"read": {"users": [user_id], "project-access": True}})


@contextmanager
def volume_type(project, *, luks=False, qos=None, backend="one"):
    """Yield the id of a new volume type on a back end. The project's volumes are deleted before it."""
    cinder, name = project.admin.volume, f"type-{uuid.uuid4().hex[:8]}"
    body = {"volume_type": {"name": name, "extra_specs": {"volume_backend_name": backend}}}
    made = cinder.post("/types", body)["volume_type"]["id"]
    if luks:
        encryption = {"provider": "luks", "cipher": "aes-xts-plain64", "key_size": 256, "control_location": "front-end"}
        cinder.post(f"/types/{made}/encryption", {"encryption": encryption})
    if qos:
        specs = cinder.post("/qos-specs", {"qos_specs": {"name": name, "consumer": "front-end", **qos}})["qos_specs"]
        cinder.get(f"/qos-specs/{specs['id']}/associate?vol_type_id={made}")
    try:
        yield made
    finally:
        project.clear()
        if qos:
            cinder.delete(f"/qos-specs/{specs['id']}?force=true")
        cinder.delete(f"/types/{made}")


def await_failure(server, action):
    """Wait until the server's latest action has failed, and return its events as an administrator sees them."""
    compute, path = server.project.admin.compute, f"{server.path}/os-instance-actions"

    def find():
        latest = compute.get(path)["instanceActions"][0]
        return (latest["action"], latest["message"]) == (action, "Error") and latest["request_id"]

    request = wait_long(find, explain=lambda: compute.get(path))
    wait_long(lambda: server.show()["OS-EXT-STS:task_state"] is None)
    return str(compute.get(f"{path}/{request}"))


def list_libvirt_secrets():
    """Return (host, server) for each secret that Kilonova has defined."""
    listed = ((host, control("on", host, "virsh", "secret-list")) for host in HOSTS)
    return sorted((host, server) for host, text in listed for server in re.findall(r"kilonova\.([-\w]+)\.", text))


def assert_libvirt_secrets(*expected):
    wait_long(lambda: list_libvirt_secrets() == sorted(expected), explain=list_libvirt_secrets)


def assert_not_leaked(key):
    """Look for a key, in each usual encoding, in Kilonova's and libvirt's logs, databases and files."""
    texts = {"databases": control("on", "controller", "sh", "-c", _DUMP)}
    for log in (ETC.parent / "log").iterdir():
        if re.match(r"kn-|host\d-(libvirtd|virtlogd)", log.name):
            texts[log.name] = log.read_text(errors="replace")
    for host in HOSTS:
        texts[host] = control("on", host, "sh", "-c", _HOST_FILES)
    assert "workflows" in texts["databases"]
    assert "instance.create" in texts["kn-conductor.log"], "notifications are logged"
    forms = [form for text in (key, key.hex().encode()) for form in (text, base64.b64encode(text))]
    patterns = [repr(form)[2:-1][:32] for form in forms]
    assert [name for name, text in texts.items() if any(pattern in text for pattern in patterns)] == []


_DUMP = f"mariadb-dump --defaults-file={ETC}/mariadb.cnf --databases kilonova_api kilonova_cell1 | tr -cd '[:print:]'"
_HOST_FILES = (
    "find /etc/libvirt/qemu /run/libvirt/qemu /var/log/libvirt /var/log/swtpm /var/lib/kilonova-compute "
    "-type f -size -8M ! -name 'disk*' -exec cat {} + 2>/dev/null | tr -cd '[:print:]'"
)
