"""An ssh ProxyCommand that passes ssh a connection from inside the rootless namespace (ProxyUseFdpass)."""

from __future__ import annotations

import os
import socket
import sys
from pathlib import Path

from kilonova.rootless.client import RootlessNamespace


def main(directory: str, netns: str, address: str, port: str) -> None:
    try:
        connection = RootlessNamespace(Path(directory)).connect((address, int(port)), netns=netns, timeout=20)
    except OSError as error:
        sys.exit(f"kilonova: Port {port} of {address} cannot be reached: {error}")
    socket.send_fds(socket.socket(fileno=os.dup(sys.stdout.fileno())), [b"\0"], [connection.fileno()])


if __name__ == "__main__":
    main(*sys.argv[1:])
