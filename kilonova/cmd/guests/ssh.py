"""`kilonova ssh`: logs in to a QEMU guest by its server's name.

The connection starts at the gateway of the server's network. So it needs no floating IP, and security groups do not
block it.

SSH host keys change with every rebuild, and are neither checked nor stored. This is safe because the connection never
leaves this machine, and port security ties the address to the server.
"""

from __future__ import annotations

import argparse
import os
import re
import shlex
import signal
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NoReturn

from kilonova.clients.rest import RestClient
from kilonova.cmd.guests.inside import exec_program
from kilonova.cmd.support import api_clients, qemu_guests, server_names, state_dir
from kilonova.conf.all_in_one import KEY_PAIR, SSH_KEY
from kilonova.core import clock, ids
from kilonova.core.errors import Conflict, NotFound
from kilonova.embedded.network.dataplane.device_names import format_network_namespace
from kilonova.rootless.client import NamespaceError, RootlessNamespace

_USERS: Final = ("ubuntu", "debian", "cirros", "fedora", "rocky", "almalinux", "alpine", "freebsd", "arch")
"""Distributions whose cloud images have a user of the same name."""
_USER_NAME: Final = re.compile(r"\w[\w.@-]*")
"""User names accepted from an image. Images are untrusted, and OpenSSH 10 expands `${OS_PASSWORD}` in user names."""
_NOT_RUNNING: Final = ("SHUTOFF", "PAUSED", "SUSPENDED", "SHELVED", "SHELVED_OFFLOADED", "SOFT_DELETED", "ERROR")
_DEFAULT_KEYS: Final = ("id_ed25519", "id_ecdsa", "id_rsa")  # ssh skips these once any identity is given
_OPTIONS: Final = ("ProxyUseFdpass=yes", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "LogLevel=ERROR")


class LoginFailed(Conflict):
    code, message = "cannot_log_in", "You cannot log in to the server {name}: {reason}."


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova ssh` to its argument parser."""
    parser.epilog = (
        f"Create the server with --key-name {KEY_PAIR}, or with a key of your own. Options go before SERVER."
    )
    parser.set_defaults(os_cloud=None, region=None)
    add = parser.add_argument
    add("server", metavar="[USER@]SERVER", help="server name or id (default user: the image's os_admin_user)")
    add("remote", nargs=argparse.REMAINDER, metavar="COMMAND", help="command to run in the guest (default: a shell)")
    add(
        "-i",
        dest="keys",
        action="append",
        default=[],
        metavar="FILE",
        help="private key file to log in with; repeatable",
    )
    add("-l", dest="user", help="user to log in as; an alternative to USER@SERVER")
    add("-o", dest="options", action="append", default=[], metavar="OPTION", help="option to pass to ssh; repeatable")
    add("-p", dest="port", type=int, default=22, help="the port of the guest's SSH server (default %(default)s)")
    add(
        "-t",
        dest="options",
        action="append_const",
        const="RequestTTY=yes",
        help="allocate a terminal for the remote command",
    )
    add(
        "--timeout",
        type=float,
        default=180,
        metavar="S",
        help="seconds to wait for the guest to boot (default %(default)s)",
    )
    state_dir.configure(parser)


def run(arguments: argparse.Namespace) -> NoReturn:
    """Wait for the guest's SSH port, then replace this process with ssh.

    Raises LoginFailed, NotRunning, ServerNameAmbiguous or an error of `qemu_guests`.
    """
    path = arguments.state_dir = state_dir.get_path(arguments)
    state_dir.require_running(path)
    user, _, name = arguments.server.rpartition("@")
    with qemu_guests.open_namespace(path) as namespace:
        server_id = server_names.find_id(arguments, name)
        if not server_id and not ids.is_uuid_like(name):
            raise LoginFailed(name=name, reason="it does not exist")
        try:
            server, netns, address = _wait_for_guest(arguments, namespace, server_id or name)
        except KeyboardInterrupt:
            sys.exit(128 + signal.SIGINT)
        if not server["key_name"] and not arguments.keys:
            _print_note(f"{name} has no key pair. If the login fails, create it with --key-name {KEY_PAIR}.")
        proxy = shlex.join(
            [sys.executable, "-Pm", "kilonova.rootless.ssh_proxy", str(namespace.directory), netns, address]
        )
        options = [
            *arguments.options,
            *_OPTIONS,
            f"ProxyCommand={proxy.replace('%', '%%')} %p",
            *_list_identity_options(path),
        ]
        options += [
            f"Port={arguments.port}",
            f"User={user or arguments.user or get_login_user(_get_image_properties(arguments, server))}",
        ]
        flags = [*(f"-i{key}" for key in arguments.keys), *(f"-o{option}" for option in options)]
        exec_program(["ssh", *flags, "--", server["id"], *arguments.remote])


def get_login_user(image: Mapping[str, Any]) -> str:
    """Return the user name to log in with, given the properties of the guest's image."""
    if _USER_NAME.fullmatch(named := str(image.get("os_admin_user") or "")):
        return named
    words = re.findall("[a-z]+", " ".join(str(image.get(key)) for key in ("os_distro", "name", "image_name")).lower())
    return next((word for word in words if word in _USERS), "root")


def _wait_for_guest(
    arguments: argparse.Namespace, namespace: RootlessNamespace, uuid: str
) -> tuple[dict[str, Any], str, str]:
    """Wait until the guest accepts SSH connections; return the server, network namespace and address."""
    compute, deadline = api_clients.create_compute_client(arguments), clock.monotonic() + arguments.timeout
    announced = False
    while True:
        server = compute.call("GET", f"/servers/{uuid}")["server"]
        for netns, address in _list_addresses(compute, server):
            with suppress(NamespaceError), namespace.connect((address, arguments.port), netns=netns, timeout=2):
                return server, netns, address
        if clock.monotonic() >= deadline:
            reason = f"nothing answers at port {arguments.port}; see `openstack console log show {uuid}`"
            raise LoginFailed(name=server["name"], reason=reason)
        if not announced:
            _print_note(f"Waiting for {server['name']} to boot …")
            announced = True
        clock.sleep(0.5)


def _list_addresses(compute: RestClient, server: dict[str, Any]) -> list[tuple[str, str]]:
    """Return (network namespace, fixed IP) for each of the server's addresses.

    Raises LoginFailed if the server is not running or has no address, and waiting will not change that.
    """
    busy = server["status"] == "BUILD" or server.get("OS-EXT-STS:task_state")
    if server["status"] in _NOT_RUNNING and not busy:
        raise LoginFailed(name=server["name"], reason=f"it is {server['status']}")
    if server["status"] in ("BUILD", "REBUILD", "REBOOT", "HARD_REBOOT"):
        return []
    ports = compute.call("GET", f"/servers/{server['id']}/os-interface")["interfaceAttachments"]
    addresses = [
        (format_network_namespace(port["net_id"]), ip["ip_address"]) for port in ports for ip in port["fixed_ips"]
    ]
    if not addresses and not busy:
        raise LoginFailed(name=server["name"], reason="it has no address; use `openstack console url show`")
    return addresses


def _get_image_properties(arguments: argparse.Namespace, server: dict[str, Any]) -> dict[str, Any]:
    """Return the properties of the server's image, or of the image from which its boot volume was made."""
    with suppress(NotFound):
        if server["image"]:
            images = api_clients.create_sibling_client(arguments, "image")
            return api_clients.call(images, "GET", f"/v2/images/{server['image']['id']}")
        volumes = api_clients.create_sibling_client(arguments, "volume")
        for attached in server["os-extended-volumes:volumes_attached"]:
            if properties := volumes.call("GET", f"/v3/volumes/{attached['id']}")["volume"].get(
                "volume_image_metadata"
            ):
                return dict(properties)
    return {}


def _list_identity_options(path: Path) -> list[str]:
    keys = [str(path / SSH_KEY), *(os.path.expanduser(f"~/.ssh/{name}") for name in _DEFAULT_KEYS)]
    escaped = str.maketrans({"%": "%%", '"': '\\"', "\\": "\\\\"})
    return [f'IdentityFile="{key.translate(escaped)}"' for key in keys if os.path.exists(key)]


def _print_note(text: str) -> None:
    if sys.stderr.isatty():
        print(text, file=sys.stderr, flush=True)
