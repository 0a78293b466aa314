"""Simulates a laptop in empty namespaces: opens a rootless namespace offline, then joins two networks."""

from __future__ import annotations

import socket
import subprocess
import sys
from pathlib import Path

from kilonova.rootless import uplink
from kilonova.rootless.client import RootlessNamespace


def _visit(rootless: RootlessNamespace, resolver: Path, address: str) -> None:
    subprocess.run(["ip", "address", "add", address, "dev", "lo"], check=True)
    resolver.write_text(f"nameserver {address}\n")
    with socket.create_server((address, 80)), socket.socket(type=socket.SOCK_DGRAM) as name_server:
        rootless.connect((address, 80)).close()
        name_server.bind((address, 53))
        name_server.settimeout(30)
        assert name_server.recv(100) == b"question\n"
    subprocess.run(["ip", "address", "delete", f"{address}/32", "dev", "lo"], check=True)


def main(directory: Path) -> None:
    resolver, rootless = directory / "resolv.conf", RootlessNamespace(directory / "yard")
    resolver.touch()
    subprocess.run(["mount", "-n", "--bind", resolver, "/etc/resolv.conf"], check=True)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    try:
        asking = f"while sleep 0.1; do echo question >/dev/udp/{uplink.NAME_SERVER}/53; done"
        rootless.open().ensure_daemon("asker", ["bash", "-c", asking])
        for address in ("192.0.2.1", "203.0.113.1"):
            _visit(rootless, resolver, address)
    finally:
        rootless.destroy()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
