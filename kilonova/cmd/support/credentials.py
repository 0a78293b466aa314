"""Credentials for commands, from a state directory or from the same sources as the `openstack` command.

Those sources, clouds.yaml and the OS_* variables, are read with openstacksdk. A state directory's clouds.yaml is read
without openstacksdk, which takes half a second to import.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Mapping
from dataclasses import field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from kilonova.cmd.support import state_dir
from kilonova.core import errors, lazy_imports
from kilonova.core.data_classes import dataclass

with lazy_imports.postpone():
    from kilonova.core import text_files

if TYPE_CHECKING:
    from kilonova.http.transport import SocketTransport

ADMIN: Final = "kilonova-admin"
"""The administrator's cloud in the clouds.yaml that `kilonova up` writes."""
DEMO: Final = "kilonova"
"""The cloud of the user demo in the same file."""
_DEFAULT_INTERFACES: Final = ("public", "internal")
_TIMEOUT: Final = 60


class CloudEntryNotFound(errors.NotFound):
    code, message = "no_such_cloud", "There is no cloud {cloud} in {files}."


class CloudFileUnusable(errors.Invalid):
    code, message = "cloud_file_unusable", "{path} cannot be used: {reason}."


class CredentialsMissing(errors.Invalid):
    code = "no_credentials"
    message = "No cloud is selected. Start one with `kilonova up`, or use --os-cloud NAME or the OS_* variables."


class CredentialsIncomplete(errors.Invalid):
    code, message = "credentials_incomplete", "The credentials of {cloud} cannot be used: {reason}."


@dataclass(frozen=True)
class Login:
    """A keystoneauth session, with the settings that select endpoints from its catalogue.

    passwords: the password of the credentials, by user name.
    """

    session: Any
    auth_url: str
    region: str | None
    interfaces: tuple[str, ...] = _DEFAULT_INTERFACES
    passwords: dict[str, str] = field(default_factory=dict, repr=False)


def from_client_config(cloud: str | None) -> Login:
    """Return a login for a named clouds.yaml entry (default: `OS_CLOUD`), or else for the `OS_*` variables.

    Raises CredentialsMissing, CloudEntryNotFound, CloudFileUnusable and CredentialsIncomplete.
    """
    cloud = cloud or os.environ.get("OS_CLOUD")
    if not cloud and not os.environ.get("OS_AUTH_URL"):
        raise CredentialsMissing
    from keystoneauth1.exceptions import ClientException
    from openstack.exceptions import ConfigException

    config = _load_client_config()
    if cloud and cloud not in config.get_cloud_names():
        raise CloudEntryNotFound(
            cloud=cloud, files=config.config_filename or os.getenv("OS_CLIENT_CONFIG_FILE", "any clouds.yaml")
        )
    source = f"the cloud {cloud}" if cloud else "the environment"
    overrides = {name: value for name in ("interface", "region_name") if (value := os.getenv(f"OS_{name.upper()}"))}
    if cloud and not isinstance(config.cloud_config["clouds"][cloud], dict):
        raise CloudFileUnusable(path=config.config_filename, reason=f"its entry {cloud} is not a mapping")
    try:
        region = config.get_one(cloud or config.envvar_key, **overrides)
    except (ClientException, ConfigException, TypeError, ValueError, AttributeError) as error:
        raise CredentialsIncomplete(cloud=source, reason=" ".join(str(error).split()).rstrip(".")) from error
    auth = region.get_auth_args()
    if not auth.get("auth_url"):
        raise CredentialsIncomplete(cloud=source, reason="auth_url is missing")
    if region.config["auth_type"].endswith("password") and not auth.get("password"):
        raise CredentialsIncomplete(cloud=source, reason="the password is missing")
    session, interface = region.get_session(), (region.get_interface() or "public").removesuffix("URL")
    session.timeout = session.timeout or _TIMEOUT
    interfaces = _DEFAULT_INTERFACES if interface == "public" else (interface,)
    return Login(session, auth["auth_url"], region.get_region_name() or None, interfaces, _get_passwords(auth))


def _load_client_config() -> Any:
    import yaml
    from openstack.config import loader
    from openstack.exceptions import ConfigException

    named = os.environ.get("OS_CLIENT_CONFIG_FILE")
    path = next((file for file in (named, *loader.CONFIG_FILES) if file and Path(file).exists()), "clouds.yaml")
    secure_files = [*([str(Path(named).with_name("secure.yaml"))] if named else []), *loader.SECURE_FILES]
    named_secure = os.environ.get("OS_CLIENT_SECURE_FILE")
    for files in ([named, *loader.CONFIG_FILES], [named_secure, *secure_files], loader.VENDOR_FILES):
        _check_syntax([file for file in files if file and os.access(file, os.R_OK)][:1])  # those that it reads
    log = logging.getLogger("openstack.config")
    log.addFilter(_refuse_skipped_file)
    try:
        return loader.OpenStackConfig(secure_files=secure_files)
    except (yaml.YAMLError, UnicodeError) as error:
        named_file = getattr(getattr(error, "problem_mark", None), "name", path)
        _check_syntax([named_file, *secure_files])
        raise CloudFileUnusable(path=named_file, reason="it is not valid YAML") from error
    except (OSError, ValueError, ConfigException) as error:
        _check_syntax([path, *secure_files])
        raise CloudFileUnusable(path="The client configuration", reason=str(error).rstrip(".")) from error
    except (AttributeError, TypeError) as error:
        raise CloudFileUnusable(path=path, reason="it has no valid `clouds` section") from error
    finally:
        log.removeFilter(_refuse_skipped_file)


def _check_syntax(paths: list[str]) -> None:
    """Raise CloudFileUnusable, with the line, for the first existing file with a syntax error.

    The message of the parser in openstacksdk is not used, because it can quote a line with a password.
    """
    from kilonova.core import yaml_documents

    for path in filter(os.path.exists, paths):
        try:
            (text_files.read_json if path.endswith(".json") else yaml_documents.read)(path)
            text_files.check_locale(path, text_files.read_text(path))
        except text_files.FileInvalid as error:
            raise CloudFileUnusable(path=error.location, reason=error.cause) from None


def _refuse_skipped_file(record: logging.LogRecord) -> bool:
    """Raise CloudFileUnusable if this openstacksdk log record says that an invalid clouds file was skipped.

    Newer releases of openstacksdk log an invalid file instead of raising an error.
    """
    if str(record.msg).startswith("Skipping config file") and isinstance(record.args, tuple):
        _check_syntax([str(record.args[0])])
        raise CloudFileUnusable(path=str(record.args[0]), reason="it is not valid YAML")
    return True


def from_state_dir(path: Path, cloud: str | None) -> Login:
    """Return a login for an entry of a state directory's clouds.yaml, by default the administrator's.

    Raises CloudEntryNotFound and CloudFileUnusable.
    """
    from keystoneauth1.identity import v3
    from keystoneauth1.session import Session

    entry = read_entry(path, cloud or ADMIN)
    auth = entry["auth"]
    session = Session(auth=v3.Password(**auth), verify=entry.get("cacert") or True, timeout=_TIMEOUT)
    return Login(session, auth["auth_url"], entry.get("region_name"), passwords=_get_passwords(auth))


def read_entry(path: Path, cloud: str = ADMIN) -> dict[str, Any]:
    """Return the settings of a cloud from the clouds.yaml of a state directory.

    Raises CloudEntryNotFound and CloudFileUnusable.
    """
    from kilonova.core import yaml_documents

    file = path / "clouds.yaml"
    try:
        clouds = yaml_documents.construct(file, yaml_documents.compose(file, file.read_text(encoding="utf-8")))[
            "clouds"
        ]
        if cloud in clouds:
            return {**clouds[cloud], "auth": dict(clouds[cloud]["auth"])}
    except FileNotFoundError:
        pass
    except OSError as error:
        raise CloudFileUnusable(path=str(file), reason=(error.strerror or str(error)).lower()) from error
    except (ValueError, KeyError, TypeError) as error:
        raise CloudFileUnusable(path=str(file), reason="it is damaged, and the next start writes it again") from error
    raise CloudEntryNotFound(cloud=cloud, files=str(file))


def is_selected_by_env(environ: Mapping[str, str]) -> bool:
    """Return whether the OS_* variables still name the cloud that `kilonova env` selected."""
    if not environ.get(state_dir.VARIABLE) or environ.get("OS_CLOUD"):
        return False
    try:
        auth = read_entry(Path(environ[state_dir.VARIABLE]))["auth"]
    except (CloudEntryNotFound, CloudFileUnusable):
        return False
    return bool(auth["auth_url"] == environ.get("OS_AUTH_URL"))


def create_transport(login: Login, timeout: float | None = None) -> SocketTransport:
    """Create an HTTP transport with the TLS options of a login.

    timeout: seconds to wait for a response.
    """
    from kilonova.http.transport import SocketTransport

    verify: Any = login.session.verify
    given = login.session.cert or ()
    cert: tuple[str, ...] = (given,) if isinstance(given, str) else given
    return SocketTransport(
        timeout=timeout or _TIMEOUT,
        insecure=verify is False,
        cafile=verify if isinstance(verify, str) else None,
        certfile=cert[0] if cert else None,
        keyfile=cert[1] if len(cert) > 1 else None,
    )


def _get_passwords(auth: Mapping[str, Any]) -> dict[str, str]:
    return {auth["username"]: auth["password"]} if {"username", "password"} <= auth.keys() else {}
