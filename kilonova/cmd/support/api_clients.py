"""API clients and shared command-line options for commands that call a running cloud.

Credentials come from --os-cloud, the OS_* variables, or else from the state directory of `kilonova up`.

OS_* variables that `kilonova env` has set are an exception: the credentials then still come from the state directory.
So `openstack` acts as the user demo, while `kilonova` commands act as admin.
"""

from __future__ import annotations

import argparse
import logging
import os
import shlex
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import urljoin

from kilonova.cmd.support import credentials, state_dir, table_output
from kilonova.core.errors import Conflict, Forbidden, Invalid, NotFound

if TYPE_CHECKING:
    from kilonova.clients.rest import RestClient
    from kilonova.cmd.support.credentials import Login

_DEFAULT_CLOUD = (
    "the administrator of the cloud in --state-dir or of `kilonova env`; else the OS_* variables; "
    "else the default state directory"
)
_TIMEOUTS = {"lab": 3600}  # seconds; a snapshot copies the disks of QEMU guests


class ServerSpecMissing(Invalid):
    """None of --flavor, --server and --spec was given, so there is no server to schedule."""

    code, message = "no_server_described", "Describe the server with --flavor, --server or --spec."


class HintMalformed(Invalid):
    code, message = "hint_malformed", "The hint {hint} is not KEY=VALUE."


class AdminRequired(Forbidden):
    """The credentials are valid, but not those of an administrator."""

    code = "not_administrator"
    message = (
        "This command is for administrators only. Use an administrator's credentials, "
        f"such as --os-cloud {credentials.ADMIN} in a cloud of `kilonova up`."
    )


def parse_name(text: str) -> str:
    """Parse an argument that becomes a segment of a URL's path, where an empty one would select another route."""
    if not text:
        raise argparse.ArgumentTypeError("it must not be empty")
    return text


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options that select the cloud and the output format."""
    add_cloud_options(parser)
    table_output.add_format_option(parser)


def add_cloud_options(parser: argparse.ArgumentParser, default: str = _DEFAULT_CLOUD) -> None:
    """Add the options that select the cloud. default: describes the cloud that is used without them."""
    state_dir.configure(parser)
    add = parser.add_argument
    add("--os-cloud", metavar="NAME", help=f"an entry of clouds.yaml (default: {default})")
    add("--region", help="region of the endpoint (default: that of the credentials)")


def format_cloud_options(arguments: argparse.Namespace) -> str:
    """Format the cloud selection options that the user gave, to append them to a suggested command."""
    given = {"state-dir": arguments.state_dir, "os-cloud": arguments.os_cloud, "region": arguments.region}
    return "".join(f" --{name} {shlex.quote(str(value))}" for name, value in given.items() if value)


def add_decision_options(parser: argparse.ArgumentParser) -> None:
    """Add --all and --host, which show more details of a scheduling decision."""
    parser.add_argument("--all", action="store_true", help="also show every stage of the decision")
    parser.add_argument("--host", metavar="NAME", help="also show why this host was chosen or rejected")


def add_server_options(parser: argparse.ArgumentParser) -> None:
    """Add the options that describe a server to schedule."""
    add = parser.add_argument
    add("--flavor", metavar="FLAVOR", help="flavor of the server to schedule, by id or name")
    add("--image", metavar="IMAGE", help="image of the server to schedule, by id or name")
    add("--az", metavar="ZONE[:HOST[:NODE]]", help="availability zone, optionally with a host to force")
    add("--hint", metavar="KEY=VALUE", action="append", default=[], help="scheduler hint; repeatable")
    add("--project", metavar="ID", help="the project that would own the server (default: yours)")
    add(
        "--server",
        metavar="SERVER",
        help="use the request spec of this server, by id or name; other options override its fields",
    )
    add("--spec", metavar="FILE", type=Path, help="use the request spec in this JSON file")
    for verb in ("enable", "disable"):
        text = f"{verb} a filter or request filter for this command only; repeatable"
        add(f"--{verb}-filter", metavar="NAME", action="append", default=[], help=text)


def build_request_body(arguments: argparse.Namespace, server: str | None) -> dict[str, Any]:
    """Build the request body that describes the server to schedule, from the command-line options.

    server: the id of the server that --server names. Raises ServerSpecMissing, HintMalformed or FileUnusable.
    """
    if not (arguments.flavor or arguments.server or arguments.spec):
        raise ServerSpecMissing
    hints: dict[str, list[str]] = {}
    for hint in arguments.hint:
        key, separator, value = hint.partition("=")
        if not separator or not key:
            raise HintMalformed(hint=hint)
        hints.setdefault(key, []).append(value)
    filters = dict.fromkeys(arguments.enable_filter, True) | dict.fromkeys(arguments.disable_filter, False)
    given = {
        "filters": filters or None,
        "flavor": arguments.flavor,
        "image": arguments.image,
        "availability_zone": arguments.az,
        "hints": {key: values if len(values) > 1 else values[0] for key, values in hints.items()} or None,
        "project_id": arguments.project,
        "server": server,
        "spec": read_json(arguments.spec) if arguments.spec is not None else None,
    }
    return {name: value for name, value in given.items() if value is not None}


class FileUnusable(Invalid):
    code, message = "file_unusable", "{path} cannot be used: {reason}."


def read_json(path: Path) -> Any:
    """Return the content of a JSON file. Raises FileUnusable."""
    from kilonova.core import text_files

    try:
        return text_files.read_json(path)
    except text_files.FileInvalid as error:
        raise FileUnusable(path=error.location, reason=error.cause) from error


def create_scheduler_client(arguments: argparse.Namespace) -> RestClient:
    """Create a client of the selected cloud's scheduler API. Raises the errors of `credentials`."""
    return _create_client(arguments, "scheduler", _build_scheduler_lookup)


def create_compute_client(arguments: argparse.Namespace) -> RestClient:
    """Create a client of the selected cloud's Compute API."""
    return _create_client(arguments, "compute", _build_compute_lookup)


def create_catalog_client(arguments: argparse.Namespace, kind: str) -> RestClient:
    """Create a client of the selected cloud's service whose catalogue type is `kind`."""
    from kilonova.clients.auth import build_endpoint_lookup

    def endpoint(tokens: Any, region: str | None, interfaces: tuple[str, ...]) -> Callable[[], str]:
        return build_endpoint_lookup(tokens, (kind,), interfaces=interfaces, region=region)

    return _create_client(arguments, kind, endpoint)


def create_sibling_client(arguments: argparse.Namespace, name: str) -> RestClient:
    """Create a client of a Kilonova API that is not in the service catalogue.

    Its URL is the Compute endpoint with `/compute` replaced by `/<name>`.
    """

    def endpoint(tokens: Any, region: str | None, interfaces: tuple[str, ...]) -> Callable[[], str]:
        return lambda: urljoin(_build_compute_lookup(tokens, region, interfaces)(), f"../{name}")

    return _create_client(arguments, name, endpoint)


def call(api: RestClient, method: str, path: str, body: Mapping[str, Any] | None = None) -> dict[str, Any]:
    """Call an API and return the response body.

    Raises AdminRequired for a 403 that an administrator would not get, and otherwise the errors of `clients.rest`.
    """
    from kilonova.clients.rest import RemoteForbidden

    try:
        response: dict[str, Any] = api.call(method, path, json=body)
    except RemoteForbidden as error:
        if "resize:cross_cell" in error.text:  # which no one passes by default, not even an administrator
            raise
        raise AdminRequired from error
    return response


def call_plainly(api: RestClient, method: str, path: str, body: Mapping[str, Any] | None = None) -> dict[str, Any]:
    """Call an API like `call`. A 404 or 409 is raised as Invalid, so that only the API's own message is shown."""
    try:
        return call(api, method, path, body)
    except (Conflict, NotFound) as error:
        raise Invalid(error.details.get("reason") or error.text) from error


def _create_client(
    arguments: argparse.Namespace,
    service: str,
    endpoint: Callable[[Any, str | None, tuple[str, ...]], Callable[[], str]],
) -> RestClient:
    from kilonova.clients.auth import ServiceTokens
    from kilonova.clients.rest import RestClient

    logging.getLogger("keystoneauth").setLevel(logging.ERROR)  # this command reports the same errors itself
    login = select_login(arguments)
    login.session.additional_headers["X-Kilonova-Page"] = "1"  # exempt from injected faults, like the web UI
    tokens = ServiceTokens(login.session.auth, login.session)
    transport = credentials.create_transport(login, _TIMEOUTS.get(service))
    return RestClient(service, endpoint(tokens, arguments.region or login.region, login.interfaces), transport, tokens)


def _build_compute_lookup(tokens: Any, region: str | None, interfaces: tuple[str, ...]) -> Callable[[], str]:
    from kilonova.clients.auth import build_endpoint_lookup

    return build_endpoint_lookup(tokens, ("compute",), interfaces=interfaces, region=region)


def _build_scheduler_lookup(tokens: Any, region: str | None, interfaces: tuple[str, ...]) -> Callable[[], str]:
    """Return a function that finds the scheduler's endpoint: in the catalogue, or at Compute's `/scheduler`."""
    from kilonova.clients.auth import build_endpoint_lookup
    from kilonova.clients.rest import EndpointNotFound

    def find() -> str:
        try:
            return build_endpoint_lookup(tokens, ("scheduler",), interfaces=interfaces, region=region)()
        except EndpointNotFound:
            return urljoin(_build_compute_lookup(tokens, region, interfaces)(), "/scheduler")

    return find


def has_cloud_variables() -> bool:
    """Return whether the OS_* variables name a cloud."""
    return bool(os.environ.get("OS_CLOUD") or os.environ.get("OS_AUTH_URL"))


def select_login(
    arguments: argparse.Namespace, default: str = credentials.ADMIN, *, allow_stopped: bool = False
) -> Login:
    """Return the credentials that the command line and the environment select.

    default: the entry to use in a state directory. Only the administrator's replaces the user of `kilonova env`.
    allow_stopped: the cloud of a state directory need not run. Raises the errors of `credentials`.
    """
    becomes_admin = default == credentials.ADMIN and credentials.is_selected_by_env(os.environ)
    if arguments.state_dir is None and (arguments.os_cloud or (has_cloud_variables() and not becomes_admin)):
        return credentials.from_client_config(arguments.os_cloud)
    path = state_dir.get_path(arguments)
    if arguments.state_dir is None and not (path / "clouds.yaml").exists():
        raise credentials.CredentialsMissing
    if not allow_stopped:
        state_dir.require_running(path)
    return credentials.from_state_dir(path, arguments.os_cloud or default)
