"""`kilonova bootstrap`: creates the Keystone users, roles and endpoints that Compute and Placement need.

It creates whichever of these are missing: the roles, the project `service`, the users nova and placement with their
roles in it, the services in the catalogue, and the endpoints whose URLs are given. For images, network and volumes only
catalogue entries are created.
"""

from __future__ import annotations

import argparse
import logging
import os
from collections.abc import Callable
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from kilonova.cmd.support import config_options, credentials
from kilonova.core import clock

if TYPE_CHECKING:
    from kilonova.clients.keystone_bootstrap import KeystoneBootstrap

PASSWORD_VARIABLE: Final = "KILONOVA_SERVICE_PASSWORD"
_INTERFACES: Final = ("public", "internal", "admin")
_SERVICES: Final = {  # by option: service type and an example
    "compute": ("compute", "http://controller:8774/v2.1"),
    "placement": ("placement", "http://controller:8778"),
    "image": ("image", "http://controller:8780/image"),
    "network": ("network", "http://controller:8780/networking"),
    "load-balancer": ("load-balancer", "http://controller:8780/load-balancer"),
    "volume": ("block-storage", "http://controller:8780/volume/v3"),
}
_PROGRESS_INTERVAL: Final = 5.0
_RETRY_INTERVAL: Final = 1.0


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova bootstrap` to its argument parser."""
    add = parser.add_argument
    text = "an administrator's cloud in clouds.yaml (default: OS_CLOUD, or the OS_* variables)"
    add("--os-cloud", metavar="NAME", help=text)
    for service, (_, example) in _SERVICES.items():
        text = (
            f"endpoint to register, such as {example}; INTERFACE is public, internal or admin (default all); repeatable"
        )
        add(f"--{service}-url", type=_parse_endpoint, action="append", default=[], metavar="[INTERFACE=]URL", help=text)
    add("--region", help="region of the endpoints (default: that of the credentials, or RegionOne)")
    add("--domain", default="default", help="domain of the service users, by id or name (default %(default)s)")
    add(
        "--service-password",
        metavar="TEXT",
        help=f"password of the users nova and placement; visible in `ps`, so prefer the variable {PASSWORD_VARIABLE}",
    )
    config_options.add_wait_option(parser, "an identity service")


def run(arguments: argparse.Namespace) -> int:
    """Create the missing identity resources and print one line for each resource."""
    from kilonova.clients.keystone_bootstrap import KeystoneBootstrap

    logging.getLogger("keystoneauth").setLevel(logging.ERROR)  # this command reports the same errors itself
    login = credentials.from_client_config(arguments.os_cloud)
    region = arguments.region or login.region or "RegionOne"
    accounts = KeystoneBootstrap(login.session, login.auth_url, region, arguments.domain)
    _wait_for_identity(accounts, arguments.wait)
    urls = {
        kind: _group_urls_by_interface(getattr(arguments, f"{option}_url".replace("-", "_")))
        for option, (kind, _) in _SERVICES.items()
    }
    password = arguments.service_password or os.environ.get(PASSWORD_VARIABLE) or None
    for result in accounts.ensure(password, urls):
        print(f"{result.how:<8} {result.what:<9} {result.name}", flush=True)
    return 0


def _wait_for_identity(
    accounts: KeystoneBootstrap, seconds: float, say: Callable[[str], None] = config_options.print_notice
) -> None:
    """Wait until the identity service responds. Raises IdentityUnreachable after `seconds`."""
    from kilonova.clients.keystone_bootstrap import IdentityUnreachable

    deadline, last_report = clock.monotonic() + seconds, float("-inf")
    while True:
        try:
            return accounts.check()
        except IdentityUnreachable as error:
            now = clock.monotonic()
            if now >= deadline:
                raise
            if now - last_report >= _PROGRESS_INTERVAL:
                say(f"Waiting: {error.text}")
                last_report = now
            clock.sleep(min(_RETRY_INTERVAL, deadline - now))


def _group_urls_by_interface(endpoints: list[tuple[str, str]]) -> dict[str, str]:
    """Return endpoint URLs by interface. A URL given without an interface is the default for all three."""
    defaults = [url for interface, url in endpoints if not interface]
    urls = dict.fromkeys(_INTERFACES, defaults[-1]) if defaults else {}
    return urls | {interface: url for interface, url in endpoints if interface}


def _parse_endpoint(text: str) -> tuple[str, str]:
    interface, separator, url = text.partition("=")
    if not separator or "/" in interface:
        interface, url = "", text
    if interface and interface not in _INTERFACES:
        raise argparse.ArgumentTypeError(f"{interface} is not one of {', '.join(_INTERFACES)}")
    parts = urlsplit(url)
    if parts.scheme not in ("http", "https") or not parts.hostname:
        raise argparse.ArgumentTypeError(f"{url} is not a URL such as http://HOST:PORT/PATH")
    return interface, url.rstrip("/")
