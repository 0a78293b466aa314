"""Credentials for commands: a cloud in `clouds.yaml`, or the `OS_*` variables, as for the `openstack` command.

Files are searched in the same places: OS_CLIENT_CONFIG_FILE, the current directory, ~/.config/openstack and
/etc/openstack. Secrets can be in `secure.yaml` beside `clouds.yaml`.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from kilonova.cmd.support import state_dir
from kilonova.core import errors

if TYPE_CHECKING:
    from kilonova.http.transport import SocketTransport

ADMIN: Final = "kilonova-admin"
"""The administrator's cloud in the clouds.yaml that `kilonova up` writes."""
DEMO: Final = "kilonova"
"""The cloud of the user demo in the same file."""
FOLDERS: Final = (Path("."), Path("~/.config/openstack"), Path("/etc/openstack"))
_TIMEOUT: Final = 60


class NoSuchCloud(errors.NotFound):
    code, message = "no_such_cloud", "There is no cloud {cloud} in {files}."


class CloudFileUnusable(errors.Invalid):
    code, message = "cloud_file_unusable", "{path} cannot be used: {reason}."


class NoCredentials(errors.Invalid):
    code = "no_credentials"
    message = "No cloud is selected. Start one with `kilonova up`, or use --os-cloud NAME or the OS_* variables."


class CredentialsIncomplete(errors.Invalid):
    code, message = "credentials_incomplete", "The credentials of {cloud} cannot be used: {reason}."


@dataclass(frozen=True)
class Login:
    """A keystoneauth session, with the URL and the region of its credentials, and their password by user name."""

    session: Any
    auth_url: str
    region: str | None
    passwords: dict[str, str] = field(default_factory=dict, repr=False)


def login(cloud: str | None, environ: Mapping[str, str] = os.environ) -> Login:
    """Return a session for a cloud (default: `OS_CLOUD`), or else for the `OS_*` variables. It sends nothing yet."""
    cloud = cloud or environ.get("OS_CLOUD")
    if cloud:
        return _login(f"the cloud {cloud}", _cloud(cloud, environ))
    if not environ.get("OS_AUTH_URL"):
        raise NoCredentials
    return _login("the environment", _of_environment(environ))


def of_directory(path: Path, cloud: str = ADMIN) -> dict[str, Any]:
    """Return the settings of a cloud in the clouds.yaml of a state directory.

    Raises NoSuchCloud and CloudFileUnusable.
    """
    return _cloud(cloud, {"OS_CLIENT_CONFIG_FILE": str(path / "clouds.yaml")})


def selected_by_env(environ: Mapping[str, str]) -> bool:
    """Whether the OS_* variables still name the cloud that `kilonova env` selected, and not one that was set later."""
    if not environ.get(state_dir.VARIABLE) or environ.get("OS_CLOUD"):
        return False
    try:
        auth = of_directory(Path(environ[state_dir.VARIABLE]))["auth"]
    except (NoSuchCloud, CloudFileUnusable):
        return False
    return bool(auth["auth_url"] == environ.get("OS_AUTH_URL"))


def transport(login: Login, timeout: float | None = None) -> SocketTransport:
    """Return a transport with the TLS options of a login. timeout: seconds to wait for a response."""
    from kilonova.http.transport import SocketTransport

    verify: Any = login.session.verify
    cert: tuple[str, ...] = login.session.cert or ()
    return SocketTransport(
        timeout=timeout or _TIMEOUT,
        insecure=verify is False,
        cafile=verify if isinstance(verify, str) else None,
        certfile=cert[0] if cert else None,
        keyfile=cert[1] if len(cert) > 1 else None,
    )


def _login(whose: str, settings: Mapping[str, Any]) -> Login:
    from keystoneauth1 import exceptions, loading, session

    auth: dict[str, Any] = dict(settings.get("auth") or {})
    kind = settings.get("auth_type") or "password"
    try:
        loader = loading.get_plugin_loader(kind)
        known = {option.dest for option in loader.get_options()}
        plugin = loader.load_from_options(**{name: value for name, value in auth.items() if name in known})
    except exceptions.ClientException as error:
        raise CredentialsIncomplete(cloud=whose, reason=" ".join(str(error).split()).rstrip(".")) from error
    if not auth.get("auth_url"):
        raise CredentialsIncomplete(cloud=whose, reason="auth_url is missing")
    verify: Any = settings.get("verify", True)
    if verify and settings.get("cacert"):
        verify = str(Path(settings["cacert"]).expanduser())
    cert = tuple(filter(None, (settings.get("cert"), settings.get("key")))) or None
    made = session.Session(auth=plugin, verify=verify, cert=cert, timeout=_TIMEOUT)
    passwords = {auth["username"]: auth["password"]} if {"username", "password"} <= auth.keys() else {}
    return Login(made, str(auth["auth_url"]), settings.get("region_name"), passwords)


def _of_environment(environ: Mapping[str, str]) -> dict[str, Any]:
    values = {name.removeprefix("OS_").lower(): value for name, value in environ.items() if name.startswith("OS_")}
    auth = {name: value for name, value in values.items() if value}
    if "tenant_name" in auth:
        auth.setdefault("project_name", auth["tenant_name"])
    return {
        "auth": auth,
        "auth_type": auth.get("auth_type") or ("token" if "token" in auth else "password"),
        "region_name": auth.get("region_name"),
        "verify": auth.get("insecure", "").lower() not in ("1", "true", "yes"),
        "cacert": auth.get("cacert"),
        "cert": auth.get("cert"),
        "key": auth.get("key"),
    }


def _cloud(name: str, environ: Mapping[str, str]) -> dict[str, Any]:
    named = environ.get("OS_CLIENT_CONFIG_FILE")
    places = [Path(named)] if named else [folder.expanduser() / "clouds.yaml" for folder in FOLDERS]
    path = next((place for place in places if place.exists()), None)
    if path is None:
        raise NoSuchCloud(cloud=name, files=" or ".join(map(str, places)))
    found = _clouds(path).get(name)
    if found is None:
        raise NoSuchCloud(cloud=name, files=str(path))
    if "profile" in found or "cloud" in found:
        reason = f"the cloud {name} uses a vendor profile, which is not supported: set its auth_url instead"
        raise CloudFileUnusable(path=str(path), reason=reason)
    secret = path.with_name("secure.yaml")
    return _merged(found, _clouds(secret).get(name) or {}) if secret.exists() else dict(found)


def _clouds(path: Path) -> dict[str, Any]:
    import yaml

    try:
        document = yaml.safe_load(path.read_text(encoding="utf-8"))
    except OSError as error:
        raise CloudFileUnusable(path=str(path), reason=(error.strerror or str(error)).lower()) from error
    except (yaml.YAMLError, UnicodeError) as error:
        raise CloudFileUnusable(path=str(path), reason="it is not valid YAML") from error
    clouds = document.get("clouds") if isinstance(document, dict) else None
    if not isinstance(clouds, dict) or not all(isinstance(cloud, dict) for cloud in clouds.values()):
        raise CloudFileUnusable(path=str(path), reason="it has no valid `clouds` section")
    return clouds


def _merged(one: Mapping[str, Any], other: Mapping[str, Any]) -> dict[str, Any]:
    merged = dict(one)
    for name, value in other.items():
        both = isinstance(value, dict) and isinstance(merged.get(name), dict)
        merged[name] = _merged(merged[name], value) if both else value
    return merged
