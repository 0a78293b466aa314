"""The test host that stands for the outside: a web server, which `run` starts in a network namespace of its own.

`GET /` returns a greeting, and `GET /N` returns N MiB. The host also has the metadata address, as if the machine were
a server in somebody's cloud.
"""

from __future__ import annotations

import os
import subprocess
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer

ADDRESS, MACHINE, METADATA = "192.0.2.2", "192.0.2.1", "169.254.169.254"
OTHER_METADATA = "100.100.100.200"  # where some clouds have theirs
GREETING = "hello from outside"


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        pieces = [bytes(2**20)] * int(self.path[1:]) if self.path[1:].isdigit() else [GREETING.encode()]
        self.send_response_only(200)
        self.send_header("Content-Length", str(sum(map(len, pieces))))
        self.end_headers()
        self.wfile.writelines(pieces)


def main() -> None:
    """Connect this namespace with that of the parent process, print the address, and serve."""
    here = f"""link add eth0 up type veth peer name outside0 netns {os.getppid()}
        address add {ADDRESS}/24 dev eth0
        address add {METADATA}/32 dev eth0
        address add {OTHER_METADATA}/32 dev eth0"""
    there = f"""address add {MACHINE}/24 dev outside0
        link set outside0 up
        route add default via {ADDRESS}"""
    subprocess.run(["ip", "-batch", "-"], input=here, text=True, check=True)
    subprocess.run(["nsenter", "-n", "-t", str(os.getppid()), "ip", "-batch", "-"], input=there, text=True, check=True)
    with ThreadingTCPServer(("", 80), _Handler) as server:
        print(ADDRESS, flush=True)
        server.serve_forever()


if __name__ == "__main__":
    main()
