"""A context manager that keeps a cloud busy creating and deleting servers and images."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager

from tests.support.compute_client import BASE, ComputeClient
from tests.support.resources import IMAGE, create


@contextmanager
def generate_load(demo: ComputeClient) -> Iterator[None]:
    """Create and delete servers and images in two background threads for the duration of the context."""
    over = threading.Event()

    def servers() -> None:
        while not over.is_set():
            made = [create(demo) for _ in range(3)]
            for server in made[1:]:
                demo.ok("DELETE", f"/servers/{server}", status=204)

    def images() -> None:
        body = {"name": "busy", "disk_format": "raw", "container_format": "bare"}
        sent = {"X-Auth-Token": demo.token, "Content-Type": "application/octet-stream"}
        while not over.is_set():
            made = [demo.ok("POST", "/images", body, service=IMAGE)["id"] for _ in range(2)]
            for image in made:
                assert demo.transport.send("PUT", f"{BASE}{IMAGE}/images/{image}/file", sent, image.encode())[0] == 204
            demo.ok("DELETE", f"/images/{made[0]}", service=IMAGE)

    threads = [threading.Thread(target=work) for work in (servers, images)]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        over.set()
        for thread in threads:
            thread.join()
