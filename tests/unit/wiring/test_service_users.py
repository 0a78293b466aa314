"""Credentials and TLS options by option group, against an identity service with a private certificate."""

import ssl
import threading
from wsgiref.simple_server import WSGIRequestHandler, make_server

import pytest

from kilonova.clients.auth import CredentialsUnusable
from kilonova.clients.rest import RemoteUnavailable
from kilonova.cmd.support import certificate_generation
from kilonova.conf.groups.service_clients import get_connection_options
from kilonova.conf.load import load
from kilonova.core import json
from kilonova.wiring.service_users import ServiceUsers
from tests.unit.http.fake_keystone import token


class QuietHandler(WSGIRequestHandler):
    def log_message(self, *_):
        pass


def identity_and_echo(environ, start_response):
    """A user's token is the user's name. Other requests get the two tokens that they have sent."""
    if environ["REQUEST_METHOD"] == "POST":
        asked = json.loads(environ["wsgi.input"].read(int(environ["CONTENT_LENGTH"])))
        name = asked["auth"]["identity"]["password"]["user"]["name"]
        start_response("201 Created", [("Content-Type", "application/json"), ("X-Subject-Token", name)])
        return [json.dumps({"token": token(name) | {"catalog": []}})]
    start_response("200 OK", [("Content-Type", "application/json")])
    return [json.dumps([environ.get("HTTP_X_AUTH_TOKEN"), environ.get("HTTP_X_SERVICE_TOKEN")])]


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    folder = tmp_path_factory.mktemp("tls")
    for name, text in zip(("ca", "certificate", "key"), certificate_generation.generate(["127.0.0.1"]), strict=True):
        (folder / name).write_text(text)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "certificate", folder / "key")
    with make_server("127.0.0.1", 0, identity_and_echo, handler_class=QuietHandler) as made:
        made.socket = context.wrap_socket(made.socket, server_side=True)
        threading.Thread(target=made.serve_forever, args=(0.01,), daemon=True).start()
        yield f"https://127.0.0.1:{made.server_port}", folder / "ca"
        made.shutdown()


@pytest.fixture
def configured(server, tmp_path):
    url, authority = server

    def configure(*groups, tls=f"cafile = {authority}", more=""):
        """Each of the groups has a user of the group's name."""
        login = f"auth_type = v3password\nauth_url = {url}/v3\npassword = x\nuser_domain_id = default\n{tls}\n"
        text = "".join(f"[{group}]\nusername = {group}\n{login}" for group in groups)
        for group in {"neutron", "cinder", "placement", "glance"}:
            text += f"[{group}]\nendpoint_{'template' if group == 'cinder' else 'override'} = {url}\n"
            text += "" if group in groups else f"cafile = {authority}\n"
        (tmp_path / "kilonova.conf").write_text(text + more)
        return ServiceUsers(load([tmp_path / "kilonova.conf"], warn=False))

    return configure


@pytest.mark.integration
@pytest.mark.parametrize("group", ["neutron", "cinder", "placement", "glance"])
def test_a_group_with_credentials_uses_them_and_sends_the_service_token_of_service_user(configured, group):
    users = configured(group, "service_user", "keystone_authtoken")
    assert users.create_client(group).get("/") == [group, "service_user"]


@pytest.mark.integration
@pytest.mark.parametrize("section", ["keystone_authtoken", "login"])
def test_a_group_can_name_the_section_with_its_credentials(configured, section):
    users = configured("service_user", section, more=f"[cinder]\nauth_section = {section}\n")
    assert users.create_client("cinder").get("/") == [section, "service_user"]


@pytest.mark.integration
@pytest.mark.parametrize("groups", [("service_user", "keystone_authtoken"), ("keystone_authtoken",)])
def test_a_group_without_credentials_falls_back(configured, groups):
    assert configured(*groups).create_client("cinder").get("/") == [groups[0], groups[0]]


@pytest.mark.integration
def test_the_only_group_with_credentials_gives_its_own_service_token_and_serves_no_other(configured):
    users = configured("placement")
    assert users.create_client("placement").get("/") == ["placement", "placement"]
    with pytest.raises(CredentialsUnusable, match="glance, service_user, keystone_authtoken"):
        users.create_client("glance")


@pytest.mark.integration
@pytest.mark.filterwarnings("ignore:Unverified HTTPS request")
@pytest.mark.parametrize("group", ["service_user", "keystone_authtoken"])
def test_the_login_checks_the_certificate_unless_its_group_is_insecure(configured, group):
    with pytest.raises(RemoteUnavailable, match=r"identity.*CERTIFICATE_VERIFY_FAILED"):
        configured(group, tls="").create_client("neutron").get("/")
    assert configured(group, tls="insecure = true").create_client("neutron").get("/") == [group, group]


@pytest.mark.integration
@pytest.mark.parametrize("group", ["service_user", "keystone_authtoken"])
def test_calls_to_keystone_trust_the_ca_of_the_login_unless_they_have_their_own(configured, server, group):
    more = f"[keystone]\nendpoint_override = {server[0]}\n"
    assert configured(group, more=more).create_client("keystone").get("/") == [group, group]
    with pytest.raises(RemoteUnavailable, match="CERTIFICATE_VERIFY_FAILED"):
        configured(group, more=f"{more}cafile =\n").create_client("keystone").get("/")


@pytest.mark.integration
def test_calls_to_keystone_trust_the_systems_cas_beside_that_of_the_login(configured, server, tmp_path, monkeypatch):
    (other := tmp_path / "other.pem").write_text(certificate_generation.generate(["127.0.0.1"])[0])
    monkeypatch.setenv("SSL_CERT_FILE", str(server[1]))
    transport = configured("service_user", tls=f"cafile = {other}").create_transport("keystone")
    assert transport.send("GET", server[0], {}, None)[0] == 200


def test_keystone_authtoken_has_the_timeout_of_keystonemiddleware(tmp_path):
    (tmp_path / "a.conf").write_text("[keystone_authtoken]\nhttp_connect_timeout = 7\n")
    assert get_connection_options(load([tmp_path / "a.conf"]), "keystone_authtoken").timeout == 7


@pytest.mark.parametrize(("line", "warned"), [("", False), ("= true", False), ("= false", True)])
def test_switching_service_tokens_off_gets_a_warning(line, warned, tmp_path, caplog):
    (tmp_path / "a.conf").write_text(f"[service_user]\n{line and 'send_service_user_token'} {line}\n")
    ServiceUsers(load([tmp_path / "a.conf"]))
    assert ("a service token is always sent" in caplog.text) == warned
