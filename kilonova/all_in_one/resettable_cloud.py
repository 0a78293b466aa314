"""A cloud whose state can be replaced (reset or snapshot restore) while it keeps its URL.

A reset or restore stops all components, swaps the files and assembles the components again. So no cache, queue or timer
can remember the old state, and no component needs to know about resets. Requests wait meanwhile. With QEMU guests,
saving a snapshot also stops and reassembles the components, so that nothing writes to a disk while it is copied.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import copy_context
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from kilonova.all_in_one.assembly import Assembly, assemble
from kilonova.all_in_one.databases import Databases
from kilonova.all_in_one.process_wide_objects import SharedResources
from kilonova.compute.cloud_status import get_database_label
from kilonova.conductor import cloud_metrics
from kilonova.conf.all_in_one import TWIN_ARCHIVE, AllInOneSettings
from kilonova.conf.overrides import Overlay
from kilonova.core import lazy_imports, seeded_random
from kilonova.core.concurrency import run_token
from kilonova.core.context import preserved
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict, KilonovaError, TryAgain
from kilonova.embedded.database_access import Row
from kilonova.embedded.identity import tokens
from kilonova.http import monitoring_paths
from kilonova.http.request_pausing import Gate
from kilonova.lab.reset_and_snapshot_protocols import CloudControls, CloudManager
from kilonova.lab.snapshot_files import CloudSnapshot, StateFiles
from kilonova.sql.error_kinds import format_error
from kilonova.wiring.agent import build_hypervisor_check
from kilonova.wiring.database_checks import build_database_check
from kilonova.wiring.monitoring import Monitor
from kilonova.wiring.process_components import send_error

with lazy_imports.postpone():
    from kilonova.all_in_one.cloud_file.applier import Applier
    from kilonova.lab.seeded_requests import SeededRequestMiddleware

if TYPE_CHECKING:
    from kilonova.all_in_one.qemu_guests import QemuHosts

LOG = logging.getLogger(__name__)

_DRAIN_TIMEOUT: Final = 0.5  # seconds to let running requests finish; their results are discarded anyway


class SnapshotUnsupported(Conflict):
    code = "state_elsewhere"
    message = "Reset and snapshots need the whole state of the cloud in its state directory, but {reason}."


class CloudNotRunning(TryAgain):
    code, message = "cloud_not_running", "The cloud does not run: {reason}."


@dataclass(frozen=True, slots=True)
class _Replacement:
    """A reset or snapshot restore in progress, after which the cloud has not started yet.

    issued: the identity tokens that clients hold, which are carried over so that they stay valid.
    """

    snapshot: str | None
    issued: list[Row]
    same_files: bool = False
    """The cloud was only stopped for a save."""


class ReplaceableCloud:
    """The WSGI application of one cloud, with reset and snapshots; implements `CloudState`.

    options: overrides of the process's configuration for this cloud.
    checked: called after the files are checked, before anything is created. Raises ConfigError or an error of
        `Databases.check`.
    """

    def __init__(
        self,
        settings: AllInOneSettings,
        shared: SharedResources,
        *,
        clouds: CloudManager | None = None,
        options: Mapping[str, Any] | None = None,
        checked: Callable[[], None] = lambda: None,
    ) -> None:
        self._settings, self._shared, self._controls = settings, shared, CloudControls(self, clouds)
        self._conf, self._placement_conf = shared.conf, shared.placement_conf
        if options is not None:
            own_file = {"state_path": options["state_path"], "placement_database.connection": None}
            self._conf, self._placement_conf = Overlay(shared.conf, options), Overlay(shared.placement_conf, own_file)
        initial = settings.state_dir / TWIN_ARCHIVE if settings.twin else None
        self._files = StateFiles(settings.state_dir, durable=not settings.temporary, initial=initial)
        self._context = copy_context()  # for the cloud's threads, which must not inherit a request's context
        self._gate, self._lock = Gate(), threading.Lock()
        self._stopped = False
        self._unfinished: _Replacement | None = None
        self.current: Assembly
        self._content_seed: seeded_random.Seed | None = None  # gives initial resources the same ids after a reset
        self._applier: Applier | None = None
        self._assemble(checked)

    def start(self) -> None:
        """Start the cloud's components, and apply its cloud file if that is due. Raises CloudFileInvalid."""
        with seeded_random.use(self._seed.derive_source("start") if self._seed else None):
            self.current.cloud.start()
        if self._applier is not None:
            with seeded_random.use(self._content_seed.derive_source("start", "file") if self._content_seed else None):
                self._applier.apply()
        self._monitored.monitor.start()
        self._applier, self._settings = None, replace(self._settings, apply_cloud_file=False)

    def stop(self) -> None:
        """Stop the cloud's components permanently."""
        with self._lock, self._gate.closed(_DRAIN_TIMEOUT):
            self._stopped = True
            self._monitored.monitor.stop()
            self.current.cloud.stop()
            if self._settings.temporary:
                self._discard()

    def restart_hosts(self) -> None:
        """Start the libvirt daemons of QEMU guests again, after their namespace was lost."""
        with self._lock:
            if self.current.qemu_hosts:
                self.current.qemu_hosts.start_daemons()

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        if environ.get("PATH_INFO") in (monitoring_paths.LIVENESS, monitoring_paths.READINESS):
            return self._monitored(environ, start_response)  # these do not wait for a reset
        self._gate.enter()
        try:
            if self._unfinished is not None or self._stopped:
                self._retry_start()
            return self._monitored(environ, start_response)
        except CloudNotRunning as error:
            return send_error(start_response, error)
        finally:
            self._gate.leave()

    # -- reset and snapshots

    def reset(self) -> None:
        """Reset the cloud to the state of its first start. Raises the same errors as `restore`."""
        self._replace_state(None)
        LOG.info("The cloud at %s was reset", self._settings.base_url)

    def restore(self, name: str) -> None:
        """Restore the cloud from a snapshot.

        Raises SnapshotUnsupported, CloudNotRunning or an error of `StateFiles`.
        """
        self._replace_state(name)
        LOG.info("The cloud at %s was restored from the snapshot %s", self._settings.base_url, name)

    def list_snapshots(self) -> list[CloudSnapshot]:
        """Return the snapshots, oldest first."""
        return self._files.list_snapshots()

    def save(self, name: str, *, replace: bool) -> CloudSnapshot:
        """Save a snapshot of the whole cloud's state, holding back new API requests meanwhile.

        Running workflows continue. If the snapshot is restored later, they resume from their stored progress.
        """
        with self._lock_for_change():
            self._require_own_state()
            with self._gate.closed(_DRAIN_TIMEOUT):
                if self.current.qemu_hosts:
                    return self._save_with_guests(self.current.qemu_hosts, name, replace)
                return self._files.save(name, replace=replace)

    def delete_snapshot(self, name: str) -> None:
        """Delete a snapshot. Raises SnapshotNotFound."""
        with self._lock_for_change():
            self._files.delete(name)

    # -- replacing the components

    @contextmanager
    def _lock_for_change(self) -> Iterator[None]:
        """Hold the lock that serializes resets and snapshot operations, finishing an interrupted one first.

        Raises CloudNotRunning if the cloud is stopped or cannot start.
        """
        self._gate.leave()
        with run_token.release(), self._lock, preserved():
            if self._stopped:
                raise CloudNotRunning(reason="it was stopped")
            if self._unfinished is not None:
                self._finish(self._unfinished, again=True)
            yield

    def _retry_start(self) -> None:
        """Retry starting a cloud whose last start failed, for example on a full disk. Raises CloudNotRunning."""
        with self._lock_for_change():
            self._gate.enter()

    def _save_with_guests(self, hosts: QemuHosts, name: str, replace: bool) -> CloudSnapshot:
        """Stop the cloud, save the memory of its QEMU guests, save a cloud snapshot, and start the cloud again.

        Any start of the cloud resumes saved guests. That also covers a crash during the save, and a later restore of
        the snapshot.
        """
        self._files.check_name(name, replace=replace)
        self._require_ready()
        _reject_if_migrating(hosts)
        self._files.require_free_space(hosts.get_memory_in_use())
        issued = tokens.export(self.current.embedded.databases["identity"])
        self._unfinished = _Replacement(None, issued, same_files=True)
        self._discard()
        try:
            _reject_if_migrating(hosts)  # one may have begun while the agent stopped
            hosts.save_guests()
            return self._files.save(name, replace=replace)
        finally:
            self._finish(self._unfinished)

    def _exchange_files(self) -> None:
        if self._settings.use_qemu and self._files.prepared:
            from kilonova.all_in_one import qemu_guests

            qemu_guests.destroy_guests(self._settings.state_dir)
        self._files.apply_prepared()

    def _require_ready(self) -> None:
        if not self.current.cloud.ready:
            raise CloudNotRunning(reason="it is still starting")

    def _require_own_state(self) -> None:
        if (driver := self._conf.compute_driver or "simulated") != "simulated" and not self._settings.use_qemu:
            raise SnapshotUnsupported(reason=f"its guests belong to the driver {driver}")
        for address in self.current.databases.list_external():
            raise SnapshotUnsupported(reason=f"the database {address} is not an SQLite file there")

    def _replace_state(self, snapshot: str | None) -> None:
        with self._lock_for_change():
            self._require_own_state()
            self._require_ready()
            with self._gate.closed(_DRAIN_TIMEOUT):
                issued = tokens.export(self.current.embedded.databases["identity"])
                self._files.prepare(snapshot)
                self._unfinished = _Replacement(snapshot, issued)
                self._settings = replace(self._settings, reset_admin=True)  # so that clouds.yaml stays valid
                self._discard()
                self._finish(self._unfinished)

    def _discard(self) -> None:
        self._monitored.monitor.stop()
        self.current.cloud.stop()
        self.current.databases.retire()
        self._shared.record_discarded()

    def _finish(self, replacement: _Replacement, *, again: bool = False) -> None:
        """Assemble and start the cloud's new components, to complete a reset, or a restore or save of a snapshot.

        again: this is a retry, so the cloud's state files are prepared anew. Raises CloudNotRunning.
        """
        try:
            if again and not replacement.same_files:
                self._exchange_files()
                self._files.prepare(replacement.snapshot)
            self._context.run(self._assemble, lambda: None)
            tokens.restore(self.current.embedded.databases["identity"], replacement.issued)
            self._context.run(self.start)
        except Exception as error:
            LOG.exception("The cloud at %s could not start; its next request tries again", self._settings.base_url)
            self._discard()
            raise to_not_running_error(error) from error
        self._unfinished = None

    def _assemble(self, checked: Callable[[], None]) -> None:
        settings = self._settings
        self._exchange_files()
        if settings.twin and not settings.database_dir.exists():  # its first start
            self._files.prepare(None)
            self._exchange_files()
        databases = Databases(settings, self._conf, self._placement_conf)
        databases.check()
        checked()
        starts = self._files.read_start_history()
        self._seed = None if settings.seed is None else seeded_random.Seed(f"{settings.seed} {starts.count}")
        self._content_seed = content_seed = self._seed or (None if starts.count else seeded_random.Seed(starts.origin))
        if content_seed is not None:
            self._files.record_start(starts)
        try:
            with seeded_random.use(content_seed.derive_source("start") if content_seed else None):
                assembly = assemble(settings, self._conf, databases, self._shared, self._controls)
            if (settings.temporary or settings.twin) and not starts.count:
                assembly.embedded.remove_quotas()
            self._applier = self._prepare_cloud_file(assembly)
        except BaseException:
            databases.retire()
            raise
        self.current = assembly
        self._shared.record_assembled()
        app = SeededRequestMiddleware(assembly.app, self._seed, assembly.api) if self._seed else assembly.app
        self._monitored = _create_monitor(self._conf, assembly).wrap(app)

    def _prepare_cloud_file(self, assembly: Assembly) -> Applier | None:
        """Check the cloud file against the cloud and return its applier, if the start has to apply it."""
        if self._settings.cloud_file is None:
            return None
        applier = Applier(self._settings.cloud_file, assembly, self._settings)
        if self._unfinished is not None and self._unfinished.snapshot is not None:
            applier.adopt()
        if applier.was_applied() and not self._settings.apply_cloud_file:
            return None
        applier.check()
        return applier


def _reject_if_migrating(hosts: QemuHosts) -> None:
    if hosts.is_migrating():
        raise SnapshotUnsupported(reason="a guest is in a live migration: try again when that has ended")


def to_not_running_error(error: Exception) -> CloudNotRunning:
    """Convert a start-up failure into the CloudNotRunning error that clients receive."""
    return CloudNotRunning(reason=(error.text if isinstance(error, KilonovaError) else format_error(error)).rstrip("."))


def _create_monitor(conf: Any, assembly: Assembly) -> Monitor:
    """Create the monitor of a cloud, which needs all its databases and the libvirt daemons of its QEMU guests."""
    api = assembly.api
    databases = {get_database_label(api.cells, name): api.cells.database(name) for name in api.databases()}
    databases |= assembly.embedded.databases
    databases["placement"] = assembly.databases.placement
    checks = [build_database_check(name, database) for name, database in databases.items()]
    if assembly.qemu_hosts:
        checks.append(build_hypervisor_check(assembly.qemu_hosts.driver))
    monitor = Monitor(conf, "up", assembly.embedded.settings.meters, lambda: checks)
    for name in api.databases():
        monitor.add_collector(partial(cloud_metrics.collect, api, name))
    return monitor
