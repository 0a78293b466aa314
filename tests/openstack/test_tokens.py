"""Workflows whose token has expired, was revoked, or cannot be sealed, and a service user without its roles."""

import os
import socket
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta

from keystoneauth1 import session, token_endpoint
from keystoneauth1.identity import v3

from tests.openstack.access import ETC, Service, User, account, control, wait_long
from tests.openstack.project import NANO, NEW_VOLUME, Server


@contextmanager
def conductor_stopped():
    control("stop", "kn-conductor")
    try:
        yield
    finally:
        control("start", "kn-conductor")


def forget_tokens():
    """The services cache the result of checking a token."""
    with socket.create_connection(("127.0.0.1", 11211)) as memcached:
        memcached.sendall(b"flush_all\r\n")
        assert memcached.recv(100) == b"OK\r\n"


@contextmanager
def configured(text):
    extra = ETC / "extra.conf"
    checkout = ETC.parent / "checkout"
    extra.write_text(text)
    try:
        control("restart-kilonova", checkout.resolve())
        yield
    finally:
        extra.unlink()
        control("restart-kilonova", checkout.resolve())


def test_a_build_creates_its_volume_after_the_token_has_expired(project):
    expires = (datetime.now(UTC) + timedelta(seconds=30)).strftime("%Y-%m-%dT%H:%M:%S")
    asked = {"application_credential": {"name": "brief", "expires_at": expires}}
    made = project.member.identity.post(f"/users/{project.user_id}/application_credentials", asked)
    secret = made["application_credential"]
    plugin = v3.ApplicationCredential(
        os.environ["OS_AUTH_URL"],
        application_credential_id=secret["id"],
        application_credential_secret=secret["secret"],
    )
    token = session.Session(plugin, verify=os.environ["OS_CACERT"]).get_token()  # it expires with the credential
    brief = session.Session(token_endpoint.Token("http://controller:8774/v2.1", token))
    asked = project.root_volume() | {"name": "guest", "flavorRef": NANO, "networks": [{"uuid": project.network}]}
    with conductor_stopped():
        server = Server(project, Service(brief, "compute").create("server", **asked)["id"])
        wait_long(lambda: Service(brief, "compute").send("GET", "/servers").status_code == 401)
        forget_tokens()
    (volume,) = server.becomes("ACTIVE").volumes
    assert project.volume(volume)["status"] == "in-use"


def test_a_build_whose_user_is_deleted_fails_and_gives_its_volume_back(project):
    identity, volume = project.admin.identity, project.new_volume()
    name = identity.get(f"/projects/{project.id}")["project"]["name"]
    user = identity.create("user", name=f"{name}-2", password=os.environ["OS_PASSWORD"])["id"]
    role = identity.get("/roles?name=member")["roles"][0]["id"]
    identity.put(f"/projects/{project.id}/users/{user}/roles/{role}")
    asked = project.root_volume() | {"name": "guest", "flavorRef": NANO, "networks": [{"uuid": project.network}]}
    asked["block_device_mapping_v2"].append({"source_type": "volume", "destination_type": "volume", "uuid": volume})
    with conductor_stopped():
        server = Server(project, User(f"{name}-2", name).compute.create("server", **asked)["id"])
        assert project.volume(volume)["status"] == "reserved"
        identity.delete(f"/users/{user}")
        forget_tokens()
    wait_long(lambda: server.show()["status"] == "ERROR", explain=server.show)
    assert "no longer accepts the token" in server.show()["fault"]["message"]
    project.await_volume(volume, status="available")


def test_without_a_key_the_request_creates_the_volumes(project):
    with configured("[DEFAULT]\npassword_keys =\n"):
        asked = project.root_volume()
        asked["block_device_mapping_v2"].append({"source_type": "blank"} | NEW_VOLUME)
        with conductor_stopped():
            server = project.create(**asked)
            assert len(project.member.volume.get("/volumes")["volumes"]) == 2
        server.booted().write("/dev/vdb", "written")
        assert (server.read("/dev/vdb"), len(server.volumes)) == ("written", 2)


def test_a_conductor_names_the_roles_that_its_service_user_lacks(project):
    log = ETC.parent / "log/kn-conductor.log"
    start = log.stat().st_size
    with configured(account("glance", "alt", "alt")):
        wait_long(lambda: b"openstack role add --user alt --project alt admin" in log.read_bytes()[start:])
