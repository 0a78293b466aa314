"""`kilonova bootstrap` against the embedded identity service over a socket; tests/deploy has it on a real Keystone."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
import yaml
from openstack.config import loader

from kilonova.cmd.main import main
from kilonova.cmd.support import credentials
from kilonova.core import ids
from kilonova.embedded.identity.app import make_app
from kilonova.embedded.identity.bootstrap import bootstrap, make_identity
from kilonova.embedded.identity.tables import ENDPOINTS, REGIONS, SERVICES
from kilonova.http.server.server import HttpServer
from kilonova.sql.engine import Database
from tests.ports import free_port

PASSWORD = "admin-pw"
COMPUTE, PLACEMENT = "http://127.0.0.1:8774/v2.1", "http://127.0.0.1:8778"
URLS = ("--compute-url", COMPUTE, "--placement-url", PLACEMENT)
Bootstrap = Callable[..., tuple[list[str], str]]


@pytest.fixture
def nowhere() -> str:
    return f"http://127.0.0.1:{free_port()}"


class WritableCatalogApp:
    """The embedded identity service, extended with the catalog writes that only Keystone supports."""

    KINDS = {"services": SERVICES, "endpoints": ENDPOINTS, "regions": REGIONS}

    def __init__(self, app: Any, database: Database) -> None:
        self.app, self.database = app, database

    def __call__(self, environ: dict[str, Any], start_response: Any) -> Any:
        nouns, *key = [*environ["PATH_INFO"].split("/"), ""][2:-1] or [""]
        if environ["REQUEST_METHOD"] not in ("POST", "PATCH") or nouns not in self.KINDS:
            return self.app(environ, start_response)
        rows, noun = self.KINDS[nouns], nouns[:-1]
        body = json.loads(environ["wsgi.input"].read(int(environ["CONTENT_LENGTH"])))[noun]
        with self.database.write() as connection:
            if key:
                rows.update(connection, key[0], body)
            else:
                body.setdefault("id", ids.new_hex())
                rows.insert(connection, body)
        start_response("200 OK" if key else "201 Created", [("Content-Type", "application/json")])
        return [json.dumps({noun: body}).encode()]


@pytest.fixture
def identity(tmp_path: Path, nowhere: str) -> Iterator[str]:
    """The URL of an identity service without users, services and endpoints of ours."""
    database = Database(f"sqlite:///{tmp_path}/identity.db")
    people = make_identity(database)
    bootstrap(people, admin_password=PASSWORD, service_password="x", base_url=nowhere)
    with database.write() as connection:
        for name in ("nova", "placement"):
            service = SERVICES.find(connection, {"name": name})[0]["id"]
            ENDPOINTS.delete(connection, {"service_id": service})
            SERVICES.delete(connection, service)
    app = WritableCatalogApp(make_app(people, nowhere), database)
    server = HttpServer(app, "127.0.0.1", int(nowhere.rpartition(":")[2]))
    server.start()
    remove_bootstrapped_records(nowhere, PASSWORD)
    yield nowhere
    server.stop()
    database.dispose()


def variables(url: str, password: str = PASSWORD, user: str = "admin", project: str = "admin") -> dict[str, str]:
    return {
        "OS_AUTH_URL": url,
        "OS_USERNAME": user,
        "OS_PASSWORD": password,
        "OS_PROJECT_NAME": project,
        "OS_USER_DOMAIN_ID": "default",
        "OS_PROJECT_DOMAIN_ID": "default",
    }


def session_for(url, *who):
    with mock.patch.dict(os.environ, variables(url, *who), clear=True):
        return credentials.from_client_config(None).session


@dataclass
class IdentityClient:
    """A client that lists an identity service's users, services and endpoints."""

    session: Any
    url: str

    @classmethod
    def of(cls, url: str, password: str = PASSWORD) -> IdentityClient:
        return cls(session_for(url, password), url.rstrip("/").removesuffix("/v3") + "/v3")

    def rows(self, nouns: str, **where: str) -> list[dict[str, Any]]:
        found = self.session.get(f"{self.url}/{nouns}").json()[nouns]
        return [row for row in found if all(row[name] == value for name, value in where.items())]

    def endpoints(self, kind: str) -> dict[str, str]:
        service = self.rows("services", type=kind)[0]["id"]
        return {row["interface"]: row["url"] for row in self.rows("endpoints", service_id=service)}


def remove_bootstrapped_records(url: str, password: str) -> None:
    there = IdentityClient.of(url, password)
    for nouns, name in (
        ("users", "nova"),
        ("users", "placement"),
        ("services", "nova"),
        ("services", "placement"),
        ("projects", "service"),
    ):
        for row in there.rows(nouns, name=name):
            there.session.delete(f"{there.url}/{nouns}/{row['id']}")


@pytest.fixture
def run(monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Bootstrap:
    """Run `kilonova bootstrap` with environment variables; return its stdout lines and its stderr."""
    for name in [name for name in os.environ if name.startswith("OS_") or "proxy" in name.lower()]:
        monkeypatch.delenv(name)
    monkeypatch.delenv("KILONOVA_SERVICE_PASSWORD", raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    # openstacksdk builds its search paths when it is imported.
    for paths, name in (("CONFIG_FILES", "clouds"), ("SECURE_FILES", "secure"), ("VENDOR_FILES", "clouds-public")):
        folders, suffixes = (tmp_path, tmp_path / ".config/openstack"), ("yaml", "yml")
        monkeypatch.setattr(loader, paths, [f"{folder}/{name}.{suffix}" for folder in folders for suffix in suffixes])

    def command(*words: str, code: int = 0, **environ: str) -> tuple[list[str], str]:
        for name, value in environ.items():
            monkeypatch.setenv(name, value)
        ended = main(["bootstrap", *words])
        out, err = capsys.readouterr()
        assert ended == code, out + err
        return out.splitlines(), err

    return command


@pytest.mark.integration
def test_it_makes_what_is_missing_and_changes_only_what_was_asked_for(identity: str, run: Bootstrap) -> None:
    url, password = identity, PASSWORD
    who = variables(url, password)
    lines, _ = run(*URLS, KILONOVA_SERVICE_PASSWORD="first", **who)
    assert {"made     user      nova", "made     endpoint  placement internal " + PLACEMENT} <= set(lines)
    there = IdentityClient.of(url, password)
    assert there.endpoints("compute") == dict.fromkeys(("public", "internal", "admin"), COMPUTE)
    again, _ = run(*URLS)
    assert again
    assert all(line.startswith("there ") for line in again)
    changed, _ = run(*URLS, "--compute-url", "internal=http://10.0.0.1/v2.1", "--service-password", "second")
    assert [line for line in changed if not line.startswith("there ")] == [
        "changed  user      nova",
        "changed  user      placement",
        "changed  endpoint  compute internal http://10.0.0.1/v2.1",
    ]
    nova = session_for(url, "second", "nova", "service")
    assert {role["name"] for role in roles(nova)} >= {"service", "admin"}
    place = session_for(url, "second", "placement", "service")
    assert [role["name"] for role in roles(place)] == ["service"]
    assert len(there.rows("services", type="compute")) == 1
    assert len(there.rows("users", name="nova")) == 1


def roles(session: Any) -> list[dict[str, Any]]:
    access = session.auth.get_access(session)
    return [{"name": name} for name in access.role_names]


@pytest.mark.integration
def test_without_a_password_for_a_new_user_nothing_is_made(identity: str, run: Bootstrap) -> None:
    _, err = run(*URLS, code=1, **variables(identity))
    assert "new user nova needs a password" in err
    assert IdentityClient.of(identity).rows("services", name="nova") == []


@pytest.mark.integration
def test_a_cloud_is_found_where_the_openstack_command_finds_it(identity: str, run: Bootstrap, tmp_path: Path) -> None:
    auth = {
        "auth_url": identity,
        "username": "admin",
        "project_name": "admin",
        "user_domain_id": "default",
        "project_domain_id": "default",
    }
    cloud = {"auth": auth, "region_name": "North", "identity_api_version": "3"}
    folder = tmp_path / ".config/openstack"
    folder.mkdir(parents=True)
    (folder / "clouds.yaml").write_text(yaml.safe_dump({"clouds": {"mine": cloud}}))
    (folder / "secure.yaml").write_text(yaml.safe_dump({"clouds": {"mine": {"auth": {"password": PASSWORD}}}}))
    lines, _ = run("--os-cloud", "mine", *URLS, "--service-password", "x")
    assert "made     region    North" in lines
    assert run(*URLS, OS_CLOUD="mine")[0] == [f"there    {line[9:]}" for line in lines]


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (None, "no cloud mine in any clouds.yaml"),
        ("clouds: {other: {}}", "no cloud mine in /.*/clouds.yaml"),
        ("[", "clouds.yaml:1 cannot be used: this is not valid YAML"),
        ("clouds: [mine]", "/clouds.yaml.*clouds"),
        ("clouds: {mine: {profile: vendor}}", "cannot be used: .*auth_url"),
        ("clouds: {mine: 3}", "/clouds.yaml cannot be used: its entry mine is not a mapping"),
        ("clouds: {mine: {auth: {username: x, auth_url: 'http://h'}}}", "cannot be used: the password is missing"),
        ("clouds: {mine: {auth: {username: x}}}", "cannot be used: .*auth_url"),
        ("clouds: {mine: {auth_type: magic, auth: {auth_url: 'http://h'}}}", "cannot be used: .*magic"),
    ],
)
def test_a_cloud_that_cannot_be_used_is_one_sentence(
    run: Bootstrap, tmp_path: Path, text: str | None, words: str
) -> None:
    if text is not None:
        (tmp_path / "clouds.yaml").write_text(text)
    _, err = run("--os-cloud", "mine", code=1)
    assert err.count("\n") == 1
    assert re.search(words, err), err


def test_clouds_yml_profiles_and_interfaces_apply_as_for_the_openstack_command(run, tmp_path, monkeypatch):
    (tmp_path / "clouds.yml").write_text("clouds: {mine: {profile: ours, interface: admin, auth: {username: me}}}")
    (tmp_path / "clouds-public.yaml").write_text("public-clouds: {ours: {auth: {auth_url: 'http://127.0.0.1:9/v3'}}}")
    (tmp_path / "secure.yaml").write_text("clouds: {mine: {auth: {password: secret}}}")
    login = credentials.from_client_config("mine")
    assert (login.auth_url, login.interfaces) == ("http://127.0.0.1:9/v3", ("admin",))
    assert login.passwords == {"me": "secret"}
    monkeypatch.setenv("OS_INTERFACE", "internal")
    assert credentials.from_client_config("mine").interfaces == ("internal",)


def test_missing_credentials_are_reported(run: Bootstrap) -> None:
    assert "--os-cloud NAME" in run(code=1)[1]


@pytest.mark.integration
@pytest.mark.parametrize(
    ("who", "words"),
    [
        ({"OS_PASSWORD": "wrong"}, "does not accept these credentials"),
        ({"OS_USERNAME": "demo", "OS_PROJECT_NAME": "demo", "OS_PASSWORD": PASSWORD}, "needs the role admin"),
    ],
)
def test_rejected_credentials_are_reported_in_one_sentence(
    identity: str, run: Bootstrap, who: dict[str, str], words: str
) -> None:
    _, err = run(*URLS, "--service-password", "x", code=1, **(variables(identity) | who))
    assert words in err
    assert err.count("\n") == 1


@pytest.mark.integration
def test_a_service_that_does_not_answer_is_waited_for(run: Bootstrap, nowhere: str) -> None:
    _, err = run("--wait", "0.2", code=1, **variables(nowhere))
    waiting, failed = err.splitlines()
    assert waiting == f"Waiting: The identity service at {nowhere} does not answer: Connection refused."
    assert failed.startswith("kilonova: The identity service")


@pytest.mark.integration
def test_a_domain_that_is_not_there_is_named(identity: str, run: Bootstrap) -> None:
    _, err = run("--domain", "nowhere", "--service-password", "x", code=1, **variables(identity))
    assert "the domain nowhere" in err


@pytest.mark.parametrize("url", ["controller:8774", "ftp://h/", "http://", "inside=http://h/", "internal="])
def test_an_address_is_one_of_http(run: Bootstrap, url: str) -> None:
    with pytest.raises(SystemExit) as left:
        run("--compute-url", url)
    assert left.value.code == 2
