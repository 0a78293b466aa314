"""Benchmarks the HTTP server's requests per second with one and many clients, against another checkout.

`python -m benchmarks.front --other ../old` compares with a checkout that has its own .venv. Each round starts both
clouds in turn, so that background load affects both alike; the figures are medians of all rounds. Each request shows
one server, over a keep-alive connection.
"""

from __future__ import annotations

import argparse
import selectors
import socket
import statistics
import tempfile
import time
from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from benchmarks.cloud import boot, measure_usage, percentile
from benchmarks.process import run_cloud
from benchmarks.target import Target, log_in

HERE = Path(__file__).resolve().parents[1]


@dataclass(slots=True)
class Client:
    """A keep-alive HTTP connection that repeats its request as soon as the response is complete."""

    connection: socket.socket
    request: bytes
    sent: float = 0.0
    received: bytearray = field(default_factory=bytearray)

    def send_request(self) -> None:
        """Send the request."""
        self.received.clear()
        self.sent = time.perf_counter()
        self.connection.sendall(self.request)

    def read_response(self) -> bool:
        """Read the available data, and return whether the response is complete.

        Raises RuntimeError unless it is 200.
        """
        self.received += self.connection.recv(1 << 20)
        head, end, body = bytes(self.received).partition(b"\r\n\r\n")
        if not end:
            return False
        if not head.startswith(b"HTTP/1.1 200"):
            raise RuntimeError(head.decode())
        length = head.lower().partition(b"content-length: ")[2].partition(b"\r\n")[0]
        return len(body) >= int(length)


def run_clients(url: str, token: str, clients: int, seconds: float) -> list[float]:
    """Send GET requests from concurrent clients for `seconds`, and return the duration of each request."""
    place = urlsplit(url)
    request = f"GET {place.path} HTTP/1.1\r\nHost: {place.netloc}\r\nX-Auth-Token: {token}\r\n\r\n".encode()
    durations: list[float] = []
    with selectors.DefaultSelector() as selector:
        for _ in range(clients):
            client = Client(socket.create_connection((place.hostname or "", place.port or 80)), request)
            selector.register(client.connection, selectors.EVENT_READ, client)
            client.send_request()
        until = time.perf_counter() + seconds
        while time.perf_counter() < until or not durations:
            for key, _ in selector.select(1):
                client = key.data
                if client.read_response():
                    durations.append(time.perf_counter() - client.sent)
                    client.send_request()
        for key in list(selector.get_map().values()):
            key.data.connection.close()
    return durations


def measure(target: Target, clients: list[int], seconds: float) -> dict[int, tuple[float, float, float]]:
    """Return (requests per second, p99 in ms, CPU ms per request) for each number of clients."""
    server = f"{target.compute_url}/servers/{boot(target.compute(), target, 'front')}"
    run_clients(server, target.token, 1, 1.0)
    figures = {}
    for number in clients:
        with measure_usage(target) as meter:
            durations = run_clients(server, target.token, number, seconds)
        figures[number] = (
            len(durations) / meter["seconds"],
            percentile(durations, 99),
            meter["cpu"] / len(durations) * 1000,
        )
    return figures


def main() -> None:
    """Measure the checkouts alternately and print a table."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--other", type=Path, help="a checkout to compare with")
    parser.add_argument("--clients", type=int, nargs="+", default=[1, 8, 32, 128])
    parser.add_argument("--seconds", type=float, default=3.0, help="duration per client count (default %(default)s)")
    parser.add_argument("--turns", type=int, default=5, help="number of rounds (default %(default)s)")
    arguments = parser.parse_args()
    checkouts = [*([arguments.other.resolve()] if arguments.other else []), HERE]
    results: dict[tuple[Path, int], list[tuple[float, float, float]]] = defaultdict(list)
    for _ in range(arguments.turns):
        for checkout in checkouts:
            with tempfile.TemporaryDirectory() as directory, run_cloud(Path(directory) / "state", 1, checkout) as cloud:
                target = log_in(checkout.name, cloud.login, [cloud.pid])
                for number, figures in measure(target, arguments.clients, arguments.seconds).items():
                    results[checkout, number].append(figures)
    print("| checkout | clients | answers a second | p99, ms | CPU of an answer, ms |\n| --- | --- | --- | --- | --- |")
    for (checkout, number), turns in sorted(results.items(), key=lambda row: (row[0][1], checkouts.index(row[0][0]))):
        rate, p99, cpu = (statistics.median(figures) for figures in zip(*turns, strict=True))
        print(f"| {checkout.name} | {number} | {rate:.0f} | {p99:.0f} | {cpu:.2f} |")


if __name__ == "__main__":
    main()
