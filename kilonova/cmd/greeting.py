"""The text that `kilonova up` prints when the cloud is ready: its URL, and commands that create a first server."""

from __future__ import annotations

import os
import shlex
import shutil
import sys
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlsplit

from kilonova import __version__
from kilonova.cmd import shells
from kilonova.cmd.client_files import FIRST_SERVER
from kilonova.cmd.state_dir import CLIENT, option_for
from kilonova.conf.all_in_one import AllInOne
from kilonova.core.wording import counted
from kilonova.page import keys


def greeting(settings: AllInOne, base_url: str, seconds: float, *, detached: bool) -> list[str]:
    """The lines of the text. The last one begins with `ready`. seconds: duration of the start."""
    program, option = _program(same_terminal=detached), option_for(settings.state_dir)
    stop = f"`{program} down{option}`" if detached else "Ctrl-C"
    flavor, image, network = FIRST_SERVER
    return [
        f"Kilonova {__version__} is at {base_url} with {counted(settings.hosts, 'simulated hypervisor')}.",
        "Its servers have states, addresses and consoles, but run no operating system.",
        f"Data, passwords and the log are in {settings.state_dir}",
        *_reach(settings.host, base_url),
        *_trust(settings),
        "",
        _page(settings, base_url),
        "",
        "Or create a first server from " + ("this terminal:" if detached else "another terminal:"),
        *(f"  {command}" for command in _prepare_shell(settings.state_dir, f"{program} env{option}")),
        f"  openstack server create --flavor {flavor} --image {image} --network {network} --wait first",
        "",
        f"ready after {seconds:.1f} s; {stop} stops the cloud and keeps its data",
    ]


def _page(settings: AllInOne, base_url: str) -> str:
    """The address of the web page. On loopback it has a one-time key."""
    if keys.is_loopback(settings.host):
        with suppress(OSError):  # a full disk must not stop a cloud that runs
            return f"Open in a browser: {keys.page_url(settings.state_dir, base_url)}"
    return f"Open {base_url}/ in a browser, and sign in with a password from clouds.yaml."


def _reach(host: str, base_url: str) -> list[str]:
    """For a cloud that listens on all addresses: how clients on other machines can reach it."""
    if host not in ("0.0.0.0", "::"):
        return []
    here = urlsplit(base_url).hostname
    return [
        f"It listens on all addresses, and its catalogue says {here}: for clients on other machines, start it with "
        "--host and the address under which they reach this machine."
    ]


def _trust(settings: AllInOne) -> list[str]:
    """For a generated certificate: the authority that other clients must trust."""
    authority = settings.certificate and settings.certificate.authority
    return [f"Clients must trust its certificate authority, {authority}"] if authority else []


def _program(*, same_terminal: bool) -> str:
    """`kilonova` if the user's shell will find it, or else its path: under uvx, or in a virtual environment."""
    script = Path(sys.executable).with_name("kilonova")
    found = shutil.which("kilonova")
    activated = same_terminal and os.environ.get("VIRTUAL_ENV") == sys.prefix
    if not script.exists() or (found and (Path(found) != script or sys.prefix == sys.base_prefix or activated)):
        return "kilonova"
    return shlex.quote(str(script))


def _prepare_shell(state_dir: Path, env_command: str) -> list[str]:
    """Commands that give the user's shell a client and credentials. Of a container, that shell sees no files."""
    if os.environ.get("KILONOVA_CONTAINER"):
        return [shells.applied(f"docker exec CONTAINER cat {shlex.quote(str(state_dir / 'openrc'))}")]
    return [*([] if shutil.which("openstack") else [_get_client(state_dir)]), shells.applied(env_command)]


def _get_client(state_dir: Path) -> str:
    """`make client` in a source checkout; for an installed package, a virtual environment in the state directory."""
    checkout = Path(__file__).resolve().parents[2]
    if (checkout / "Makefile").is_file() and (checkout / "requirements-client.lock").is_file():
        root = shlex.quote(str(checkout))
        return f'make -C {root} client && export PATH="$PATH":{root}/.venv-client/bin'
    venv = shlex.quote(str(state_dir / CLIENT))
    install = f"{venv}/bin/pip install -q python-openstackclient osc-placement"
    return f'python3 -m venv {venv} && {install} && export PATH="$PATH":{venv}/bin'
