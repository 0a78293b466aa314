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
from kilonova.cmd.support import qemu_guests, shell_syntax
from kilonova.cmd.support.client_files import FIRST_SERVER
from kilonova.cmd.support.state_dir import CLIENT, format_option
from kilonova.conf.all_in_one import KEY_PAIR, AllInOneSettings
from kilonova.core.humanize import format_count
from kilonova.webui import one_time_keys


def build_banner(settings: AllInOneSettings, base_url: str, seconds: float, *, detached: bool) -> list[str]:
    """Return the lines of the start-up banner. The last line begins with `ready`.

    seconds: how long the start took.
    """
    program, option = _find_program(same_terminal=detached), format_option(settings.state_dir)
    stop = f"`{program} down{option}`" if detached else "Ctrl-C"
    hosts = format_count(settings.hosts, "QEMU hypervisor" if settings.use_qemu else "simulated hypervisor")
    running = qemu_guests.count_running(settings.state_dir) if settings.use_qemu else 0
    if running:
        task, commands = "log in to a server", ["openstack server list", f"{program} ssh SERVER"]
    elif settings.twin:
        task = "ask about Nova's cloud"
        commands = [
            f"{program} host status",
            f"{program} capacity --flavor FLAVOR",
            f"{program} host drain --plan HOST",
        ]
    elif settings.cloud_file:
        task, commands = "see what the cloud has", [f"openstack {kind} list" for kind in ("flavor", "image", "network")]
    else:
        task, commands = "create a first server", _build_first_server_commands(settings, program)
    return [
        f"Kilonova {__version__} is at {base_url} with {hosts}.",
        *_describe_guests(settings),
        *([f"{format_count(running, 'guest')} kept running since the last start."] if running else []),
        f"Data, passwords and the log are in {settings.state_dir}",
        *_describe_remote_access(settings.host, base_url),
        *_describe_ca(settings),
        "",
        _describe_web_ui(settings, base_url),
        "",
        f"Or {task} from " + ("this terminal:" if detached else "another terminal:"),
        *(f"  {command}" for command in _build_shell_commands(settings.state_dir, f"{program} env{option}")),
        *(f"  {command}" for command in commands),
        "",
        f"ready after {seconds:.1f} s; {stop} stops the cloud and keeps its data",
    ]


def _describe_guests(settings: AllInOneSettings) -> list[str]:
    """Return the banner lines that say whether guests are simulated, emulated or run with KVM."""
    if settings.twin:
        return [f"It is a twin of Nova's cloud as of {settings.twin.copied_at}. Nothing that you do here reaches Nova."]
    if not settings.use_qemu:
        return ["Its servers have states, addresses and consoles, but run no operating system."]
    from kilonova.rootless import machine_probe

    with qemu_guests.open_namespace(settings.state_dir) as namespace:
        kvm = machine_probe.has_kvm(namespace)
    why = (
        machine_probe.get_kvm_unavailable_reason()
        or "it has not booted a test guest, or [libvirt] virt_type turns it off"
    )
    memory = machine_probe.get_guest_memory_mb() / 1024
    each = f", {memory / settings.hosts:.1f} GiB on each host" if settings.hosts > 1 else ""
    return [
        "Guests run with KVM." if kvm else f"Guests are emulated, which is slower. KVM is not used: {why}.",
        f"They can have {memory:.1f} GiB of memory in all{each}.",
    ]


def _build_first_server_commands(settings: AllInOneSettings, program: str) -> list[str]:
    flavor, image, network = FIRST_SERVER
    if not settings.use_qemu:
        return [f"openstack server create --flavor {flavor} --image {image} --network {network} --wait first"]
    return [
        f"{program} image tiny",
        f"openstack server create --flavor m1.tiny --image tiny --network {network} --key-name {KEY_PAIR} --wait first",
        f"{program} ssh first",
    ]


def _describe_web_ui(settings: AllInOneSettings, base_url: str) -> str:
    """Return the banner line with the web UI's URL, which on loopback includes a one-time key."""
    if one_time_keys.is_loopback(settings.host):
        with suppress(OSError):  # a full disk must not stop a cloud that runs
            return f"Open in a browser: {one_time_keys.build_sign_in_url(settings.state_dir, base_url)}"
    return f"Open {base_url}/ in a browser, and sign in with a password from clouds.yaml."


def _describe_remote_access(host: str, base_url: str) -> list[str]:
    """Return a hint for clients on other machines, if the cloud listens on all addresses."""
    if host not in ("0.0.0.0", "::"):
        return []
    here = urlsplit(base_url).hostname
    return [
        f"It listens on all addresses, and its catalogue says {here}: for clients on other machines, start it with "
        "--host and the address under which they reach this machine."
    ]


def _describe_ca(settings: AllInOneSettings) -> list[str]:
    """Return a line that names the CA that clients must trust, if the certificate has one."""
    authority = settings.certificate and settings.certificate.authority
    return [f"Clients must trust its certificate authority, {authority}"] if authority else []


def _find_program(*, same_terminal: bool) -> str:
    """Return `kilonova` if the user's shell will find it, otherwise its full path (uvx, virtual environments)."""
    script = Path(sys.executable).with_name("kilonova")
    on_path = shutil.which("kilonova")
    activated = same_terminal and os.environ.get("VIRTUAL_ENV") == sys.prefix
    if not script.exists() or (on_path and (Path(on_path) != script or sys.prefix == sys.base_prefix or activated)):
        return "kilonova"
    return shlex.quote(str(script))


def _build_shell_commands(state_dir: Path, env_command: str) -> list[str]:
    """Return the commands that give the user's shell an OpenStack client and credentials.

    If the cloud runs in a container, that shell cannot see its files, so they are read with `docker exec`.
    """
    if os.environ.get("KILONOVA_CONTAINER"):
        return [shell_syntax.format_eval(f"docker exec CONTAINER cat {shlex.quote(str(state_dir / 'openrc'))}")]
    return [
        *([] if shutil.which("openstack") else [_build_client_install_command(state_dir)]),
        shell_syntax.format_eval(env_command),
    ]


def _build_client_install_command(state_dir: Path) -> str:
    """Return the shell command that installs the OpenStack client.

    In a source checkout this is `make client`; otherwise it creates a virtual environment in the state directory.
    """
    checkout = Path(__file__).resolve().parents[3]
    if (checkout / "Makefile").is_file() and (checkout / "requirements/client.lock").is_file():
        root = shlex.quote(str(checkout))
        return f'make -C {root} client && export PATH="$PATH":{root}/.venv-client/bin'
    venv = shlex.quote(str(state_dir / CLIENT))
    install = f"{venv}/bin/pip install -q python-openstackclient osc-placement"
    return f'python3 -m venv {venv} && {install} && export PATH="$PATH":{venv}/bin'
