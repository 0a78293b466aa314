"""Monitoring of the rootless namespace in which QEMU guests run: restarts its helper processes if they die.

These are its supervisor and its slirp4netns uplink. This module also serves the cloud's URL inside the namespace, for
`kilonova inside`.
"""

from __future__ import annotations

import logging
import socket
from collections.abc import Callable
from ipaddress import ip_address
from typing import Final
from urllib.parse import urlsplit

from kilonova.conf.all_in_one import NAMESPACE_DIR, AllInOneSettings
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.http.server.server import HttpServer
from kilonova.rootless.client import RootlessNamespace
from kilonova.sql.transient_errors import log_failure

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
        self._on_recreated, self._failing = renewed, False
        self._periodic = PeriodicTasks([Task("namespace-monitor", _INTERVAL, self._check)], log_failure)
        self._server: HttpServer | None = None
        self._namespace_id = ""  # the identity of the namespace in which the server listens

    def start(self) -> None:
        """Repair the namespace once and start the monitoring thread. Raises an OSError if the repair fails."""
        self._repair()
        self._periodic.start()

    def stop(self) -> None:
        """Stop monitoring and stop the HTTP server. The namespace and its guests keep running."""
        self._periodic.stop(120.0)  # a running repair may still start an HTTP server
        if self._server:
            self._server.stop()

    def _check(self) -> None:
        try:
            self._repair()
            self._failing = False
        except OSError as error:
            if not self._failing:
                LOG.warning("The namespace of the guests cannot be repaired at the moment: %s", error)
            self._failing = True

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
