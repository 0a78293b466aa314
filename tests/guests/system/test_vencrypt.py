"""The console proxy with the VNC servers of a real QEMU: one with TLS that asks for a certificate, and a plain one."""

import shutil
import struct
import subprocess
from contextlib import contextmanager

import pytest
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import connect

from kilonova.bus.consoles import ConsoleAddress
from kilonova.compute.servers.remote_consoles import FoundConsole
from kilonova.conf.load import load
from kilonova.consoleproxy.app import ConsoleProxy
from kilonova.consoleproxy.settings import from_conf
from kilonova.db.queries.console_tokens import ConsoleToken
from tests.ports import free_port
from tests.support.waiting import wait_until
from tests.unit.http.raw_http import listening

pytestmark = pytest.mark.root

QEMU, VERSION = "qemu-system-x86_64", b"RFB 003.008\n"


def certify(folder, name, authority=None):
    words = f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN={name}"
    if authority:
        words += f" -addext basicConstraints=CA:FALSE -CA {authority}-cert.pem -CAkey {authority}-key.pem"
    words += f" -keyout {name}-key.pem -out {name}-cert.pem"
    subprocess.run(["openssl", *words.split()], cwd=folder, check=True, capture_output=True)


@pytest.fixture(scope="module")
def guest(tmp_path_factory):
    """The directory of the certificates, and the address of each server."""
    if not shutil.which(QEMU):
        pytest.skip(f"This needs {QEMU}.")
    folder, port = tmp_path_factory.mktemp("vnc"), free_port()
    for name, authority in (("ca", None), ("server", "ca"), ("proxy", "ca"), ("other", None), ("stranger", "other")):
        certify(folder, name, authority)
    words = (
        f"-accel tcg -S -m 16 -nodefaults -vga std -display none -object tls-creds-x509,id=tls,dir={folder},"
        f"endpoint=server,verify-peer=on -vnc 127.0.0.1:{port - 5900},tls-creds=tls,id=a -vnc unix:{folder}/plain,id=b"
    )
    with subprocess.Popen([QEMU, *words.split()]) as process:
        try:
            wait_until((folder / "plain").exists, 60)
            yield folder, {"tls": ConsoleAddress("127.0.0.1", port), "plain": ConsoleAddress(str(folder / "plain"))}
        finally:
            process.terminate()


@contextmanager
def open_console(guest, server, schemes="vencrypt", authority="ca", client="proxy"):
    folder, addresses = guest
    options = {"vnc.auth_schemes": schemes, "vnc.vencrypt_ca_certs": f"{folder}/{authority}-cert.pem"}
    options |= {f"vnc.vencrypt_client_{part}": f"{folder}/{client}-{part}.pem" for part in ("cert", "key") if client}
    found = FoundConsole(
        ConsoleToken("", "novnc", "", 0, None, None, "", "http://127.0.0.1/", 0), "", addresses[server]
    )
    proxy = ConsoleProxy(lambda _token: found, from_conf(load(overrides=options)))
    try:
        with (
            listening(lambda _environ, _start: [], mounted={"": proxy}) as port,
            connect(f"ws://127.0.0.1:{port}/?token=a", proxy=None) as console,
        ):
            yield console
    finally:
        proxy.close()


@pytest.mark.parametrize(
    ("server", "schemes"), [("tls", "vencrypt"), ("tls", "none,vencrypt"), ("plain", "vencrypt,none")]
)
def test_a_client_without_security_gets_the_screen(guest, server, schemes):
    with open_console(guest, server, schemes) as console:
        for part in (VERSION[:5], VERSION[5:], b"\1\1"):  # the last byte is the first that QEMU gets
            console.send(part)
        assert [console.recv(timeout=60) for _ in range(3)] == [VERSION, b"\1\1", bytes(4)]
        assert struct.unpack("!HH", console.recv(timeout=60)[:4]) == (640, 480)


@pytest.mark.parametrize(
    ("server", "options"),
    [("plain", {}), ("tls", {"authority": "other"}), ("tls", {"client": "stranger"}), ("tls", {"client": None})],
    ids=["no TLS", "unknown server", "unknown proxy", "no certificate"],
)
def test_a_console_is_refused_unless_both_sides_know_each_other(guest, server, options):
    with pytest.raises(InvalidStatus, match="403"), open_console(guest, server, **options):
        pass


def test_a_client_of_another_protocol_is_disconnected(guest):
    with open_console(guest, "tls") as console:
        console.send(b"RFB 003.003\n")
        assert console.recv(timeout=60) == VERSION
        with pytest.raises(ConnectionClosed):
            console.recv(timeout=60)
