"""Lab clouds: temporary, isolated test clouds that the main cloud's HTTP server serves under `/clouds/<id>`.

Each has its own databases, passwords, threads and simulated hosts, regardless of the main cloud's configuration. Lab
clouds end with the process. When a client requests one with the default options, a spare is started in advance for the
next client.
"""

from __future__ import annotations

import logging
import resource
import shutil
import threading
from contextlib import ExitStack, suppress
from contextvars import copy_context
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from kilonova.all_in_one.process_wide_objects import SharedResources
from kilonova.all_in_one.resettable_cloud import CloudNotRunning, ReplaceableCloud, to_not_running_error
from kilonova.conf.all_in_one import DEFAULT_HOSTS, AllInOneSettings, Secrets
from kilonova.core import clock, ids
from kilonova.core.concurrency import run_token, runtime
from kilonova.core.context import preserved
from kilonova.core.errors import Conflict, Invalid, NotFound
from kilonova.lab.reset_and_snapshot_protocols import LabCloud
from kilonova.wiring.consoleproxy import build_console_url_options

if TYPE_CHECKING:
    from kilonova.conf.cloud_file import CloudFile

LOG = logging.getLogger(__name__)

PREFIX: Final = "/clouds"
MAX_CLOUDS: Final = 250
_FILES_PER_CLOUD: Final = 50  # open files of a busy cloud
_RESERVED_FILES: Final = 400  # for the main cloud, the spare one, and the connections of clients

_ISOLATION_OVERRIDES: Final[dict[str, Any]] = {
    "compute_driver": "simulated",
    "simulated.named_hosts": [],
    "api.compute_link_prefix": None,
    "cinder.endpoint_template": None,
    "glance.api_servers": None,
    "oslo_messaging_notifications.driver": [],
    "prometheus.enabled": False,
    **{f"{group}.connection": None for group in ("api_database", "database", "embedded")},
    **{
        f"{group}.endpoint_override": None
        for group in ("placement", "neutron", "glance", "keystone", "cyborg", "ironic", "manila")
    },
}
_NO_QUOTAS: Final = {
    f"quota.{name}": -1 for name in ("instances", "cores", "ram", "key_pairs", "server_groups", "server_group_members")
}


class LabCloudNotFound(NotFound):
    code, message = "no_such_cloud", "There is no lab cloud {id}. Lab clouds end with the process that serves them."


class LabCloudLimitExceeded(Conflict):
    code, message = "too_many_clouds", "This process cannot serve more than {limit} lab clouds: {remedy}."


class _RunningCloud(NamedTuple):
    cloud: LabCloud
    app: ReplaceableCloud


class LabClouds:
    """The thread-safe manager of lab clouds: temporary, isolated test clouds in the main cloud's process.

    Implements `CloudManager`. main: the settings of the main cloud.
    """

    def __init__(self, main: AllInOneSettings, shared: SharedResources) -> None:
        self._main, self._shared, self._directory = main, shared, main.state_dir / "clouds"
        self._context = copy_context()  # for the clouds' threads, which must not inherit a request's context
        self._lock = threading.Lock()
        self._running: dict[str, _RunningCloud] = {}
        self._slots_used = 0  # includes clouds that are starting
        self._spare_lock = threading.Lock()  # held while the spare cloud starts
        self._spare: _RunningCloud | None = None
        self._stopped = False

    def start(self) -> None:
        """Delete lab cloud files left behind by a process that was killed."""
        shutil.rmtree(self._directory, ignore_errors=True)

    def stop(self) -> None:
        """Delete all lab clouds."""
        self._stopped = True
        if spare := self._take_spare():
            _destroy(spare)
        for cloud in self.list_all():
            with suppress(LabCloudNotFound):
                self.delete(cloud.id)

    def create(self, hosts: int, seed: int | None, file: CloudFile | None = None) -> LabCloud:
        """Create and start a lab cloud. Raises LabCloudLimitExceeded, CloudFileInvalid or CloudNotRunning."""
        has_defaults = (hosts, seed, file) == (DEFAULT_HOSTS, None, None)
        self._reserve_slot()
        try:
            with run_token.release():
                cloud, app = (self._take_spare() if has_defaults else None) or self._launch(hosts, seed, file)
        except BaseException:
            self._release_slot()
            raise
        cloud = replace(cloud, created_at=clock.utcnow())
        self._running[cloud.id] = _RunningCloud(cloud, app)
        if has_defaults:
            with suppress(RuntimeError):  # the system cannot start another thread
                runtime.start("spare-cloud", self._start_spare)
        return cloud

    def list_all(self) -> list[LabCloud]:
        """Return the running lab clouds, oldest first."""
        return [running.cloud for running in list(self._running.values())]

    def get(self, cloud_id: str) -> LabCloud:
        """Return a lab cloud by its id. Raises LabCloudNotFound."""
        return self._find(cloud_id).cloud

    def get_app(self, cloud_id: str) -> ReplaceableCloud:
        """Return the WSGI application of a lab cloud. Raises LabCloudNotFound."""
        return self._find(cloud_id).app

    def delete(self, cloud_id: str) -> None:
        """Stop a lab cloud and delete its files. Raises LabCloudNotFound."""
        with self._lock:
            running = self._find(cloud_id)
            del self._running[cloud_id]
        self._release_slot()
        with run_token.release():
            _destroy(running)

    def _find(self, cloud_id: str) -> _RunningCloud:
        running = self._running.get(cloud_id)
        if running is None:
            raise LabCloudNotFound(id=cloud_id[:64])
        return running

    def _start_spare(self) -> None:
        with self._spare_lock, suppress(CloudNotRunning):  # the next create call reports the error
            if self._spare is None and not self._stopped:
                self._spare = self._launch(DEFAULT_HOSTS, None)

    def _take_spare(self) -> _RunningCloud | None:
        with self._spare_lock:
            spare, self._spare = self._spare, None
        return spare

    def _launch(self, hosts: int, seed: int | None, file: CloudFile | None = None) -> _RunningCloud:
        cloud_id = ids.secret_bytes(6).hex()
        settings = replace(self._build_settings(cloud_id, hosts, seed), cloud_file=file)
        try:
            with preserved():
                app = self._context.copy().run(self._start_cloud, settings)
        except Exception as error:
            shutil.rmtree(settings.state_dir, ignore_errors=True)
            if file and isinstance(error, Invalid):
                raise
            LOG.exception("A lab cloud could not start")
            raise to_not_running_error(error) from error
        return _RunningCloud(LabCloud(cloud_id, clock.utcnow(), settings), app)

    def _build_settings(self, cloud_id: str, hosts: int, seed: int | None) -> AllInOneSettings:
        return replace(
            self._main,
            state_dir=self._directory / cloud_id,
            prefix=f"{PREFIX}/{cloud_id}",
            secrets=Secrets(*(ids.secret_bytes(16).hex() for _ in range(4))),
            hosts=hosts,
            seed=seed,
            temporary=True,
            use_qemu=False,
            twin=None,
        )

    def _start_cloud(self, settings: AllInOneSettings) -> ReplaceableCloud:
        settings.state_dir.mkdir(mode=0o700, parents=True)
        own = {"state_path": str(settings.database_dir), "simulated.hosts": settings.hosts, "sqlite_synchronous": "off"}
        own |= settings.cloud_file.build_options() if settings.cloud_file else {}
        options = _ISOLATION_OVERRIDES | _NO_QUOTAS | build_console_url_options(settings.base_url) | own
        cloud = ReplaceableCloud(settings, self._shared, options=options)
        with ExitStack() as on_failure:
            on_failure.callback(cloud.stop)
            cloud.start()
            on_failure.pop_all()
        return cloud

    def _reserve_slot(self) -> None:
        with self._lock:
            files = _raise_file_limit()
            limit = min(MAX_CLOUDS, max(0, files - _RESERVED_FILES) // _FILES_PER_CLOUD)
            if self._slots_used >= limit:
                more_files = f", or let it open more than {files} files (ulimit -n)" if limit < MAX_CLOUDS else ""
                raise LabCloudLimitExceeded(limit=limit, remedy=f"delete one{more_files}")
            self._slots_used += 1

    def _release_slot(self) -> None:
        with self._lock:
            self._slots_used -= 1


def _destroy(running: _RunningCloud) -> None:
    try:
        running.app.stop()
    finally:
        shutil.rmtree(running.cloud.settings.state_dir, ignore_errors=True)


def _raise_file_limit() -> int:
    """Raise the soft limit of open files to fit MAX_CLOUDS clouds, up to the hard limit, and return it."""
    needed = _RESERVED_FILES + MAX_CLOUDS * _FILES_PER_CLOUD
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    soft, hard = (needed if limit == resource.RLIM_INFINITY else min(limit, needed) for limit in limits)
    if soft < hard:
        with suppress(OSError, ValueError):  # macOS has a third limit
            resource.setrlimit(resource.RLIMIT_NOFILE, (hard, limits[1]))
            return hard
    return soft
