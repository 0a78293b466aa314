"""Monitoring of the rootless namespace in which QEMU guests run: restarts its helper processes if they die.

These are its supervisor and its slirp4netns uplink. This module also serves the cloud's URL inside the namespace, for
`kilonova inside`.
"""

from __future__ import annotations

import logging
import socket
import threading
from collections.abc import Callable
from ipaddress import ip_address
from typing import Final
from urllib.parse import urlsplit

from kilonova.conf.all_in_one import NAMESPACE_DIR, AllInOneSettings
from kilonova.core.concurrency import threads
from kilonova.http.server.server import HttpServer
from kilonova.rootless.client import RootlessNamespace

LOG = logging.getLogger(__name__)

_INTERVAL: Final = 1.0  # seconds


class NamespaceMonitor:
    """A component that keeps the guests' rootless namespace running, and serves the cloud's APIs inside it.

    It checks the namespace every second.

    serve: a function that creates an HTTP server for the cloud's APIs on a listening socket.
    renewed: a callback that restarts the daemons in the namespace after the namespace was recreated.
    """

    def __init__(
        self, settings: AllInOneSettings, serve: Callable[[socket.socket], HttpServer], renewed: Callable[[], None]
    ) -> None:
        self._namespace, self._settings, self._serve = (
            RootlessNamespace(settings.state_dir / NAMESPACE_DIR),
            settings,
            serve,
        )
        self._on_recreated, self._stopped = renewed, threading.Event()
        self._thread: threading.Thread | None = None
        self._server: HttpServer | None = None
        self._namespace_id = ""  # the identity of the namespace in which the server listens

    def start(self) -> None:
        """Repair the namespace once and start the monitoring thread. Raises an OSError if the repair fails."""
        self._repair()
        self._thread = threads.start("namespace-monitor", self._watch)

    def stop(self) -> None:
        """Stop monitoring and stop the HTTP server. The namespace and its guests keep running."""
        self._stopped.set()
        if self._thread:
            self._thread.join()
        if self._server:
            self._server.stop()

    def _watch(self) -> None:
        failing = False
        while not self._stopped.wait(_INTERVAL):
            try:
                self._repair()
                failing = False
            except OSError as error:
                if not failing:
                    LOG.warning("The namespace of the guests cannot be repaired at the moment: %s", error)
                failing = True

    def _repair(self) -> None:
        self._namespace.repair()
        if (identity := self._namespace.get_identity()) != self._namespace_id:
            if self._server:
                LOG.warning("All processes in the namespace of the guests had died; it was made again")
                self._server.stop()
                self._on_recreated()
            self._server = self._serve(self._listen())
            self._server.start()
            self._namespace_id = identity

    def _listen(self) -> socket.socket:
        host, port = urlsplit(self._settings.base_url).hostname, self._settings.port
        address = ip_address(socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0][4][0])
        flags = ["nodad"] if address.version == 6 else []
        self._namespace.run(["ip", "address", "replace", str(address), "dev", "lo", *flags])
        return self._namespace.listen((str(address), port))
