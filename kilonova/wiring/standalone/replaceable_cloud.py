"""A cloud that keeps its address while its state is replaced.

A reset or a restore stops all parts, exchanges the files, and assembles the parts again. So no cache, queue or timer
can remember the old state, and no part needs to know about resets. Requests wait meanwhile. With real guests, a
save stops and assembles the parts too, so that nothing writes to a disk while it is copied.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import copy_context
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Final

from kilonova.conf.all_in_one import AllInOne
from kilonova.conf.overlay import Overlay
from kilonova.core import seeds
from kilonova.core.concurrency import run_token
from kilonova.core.context import preserved
from kilonova.core.errors import Conflict, KilonovaError, TryAgain
from kilonova.embedded.identity import tokens
from kilonova.embedded.store import Row
from kilonova.http.gate import Gate
from kilonova.lab.controls import Clouds, Controls
from kilonova.lab.repeatable import Repeatable
from kilonova.lab.state_files import Snapshot, StateFiles
from kilonova.sql.connectivity import format_error
from kilonova.wiring.parts import WsgiApp, refuse
from kilonova.wiring.standalone.all_in_one import assemble
from kilonova.wiring.standalone.databases import Databases
from kilonova.wiring.standalone.shared_resources import Shared

if TYPE_CHECKING:
    from kilonova.wiring.standalone.qemu_guests import RealHosts

LOG = logging.getLogger(__name__)

_PATIENCE: Final = 0.5  # seconds that running requests have to end; their results are discarded anyway


class StateElsewhere(Conflict):
    code = "state_elsewhere"
    message = "Reset and snapshots need the whole state of the cloud in its state directory, but {reason}."


class CloudNotRunning(TryAgain):
    code, message = "cloud_not_running", "The cloud does not run: {reason}."


@dataclass(frozen=True, slots=True)
class _Replacement:
    """A reset or restore whose cloud has not started yet. issued: the tokens of the clients."""

    snapshot: str | None
    issued: list[Row]
    same_files: bool = False
    """The cloud was only stopped for a save."""


class ReplaceableCloud:
    """A WSGI application, and the `lab.controls.CloudState` of its cloud.

    options: those in which the cloud differs from the configuration of the process. checked: called after the checks of
    the files, before anything is created. Raises ConfigError and the errors of `Databases.check`.
    """

    def __init__(
        self,
        settings: AllInOne,
        shared: Shared,
        *,
        clouds: Clouds | None = None,
        options: Mapping[str, Any] | None = None,
        checked: Callable[[], None] = lambda: None,
    ) -> None:
        self._settings, self._shared, self._controls = settings, shared, Controls(self, clouds)
        self._conf, self._placement_conf = shared.conf, shared.placement_conf
        if options is not None:
            own_file = {"state_path": options["state_path"], "placement_database.connection": None}
            self._conf, self._placement_conf = Overlay(shared.conf, options), Overlay(shared.placement_conf, own_file)
        self._files = StateFiles(settings.state_dir, durable=not settings.temporary)
        self._context = copy_context()  # for the cloud's threads, which must not inherit that of a request
        self._gate, self._lock = Gate(), threading.Lock()
        self._stopped = False
        self._unfinished: _Replacement | None = None
        self._assemble(checked)

    def start(self) -> None:
        """Start the parts."""
        with seeds.use(self._seed.source("start") if self._seed else None):
            self.current.cloud.start()

    def stop(self) -> None:
        """Stop the parts for good."""
        with self._lock, self._gate.closed(_PATIENCE):
            self._stopped = True
            self.current.cloud.stop()
            if self._settings.temporary:
                self._discard()

    def restart_hosts(self) -> None:
        """Start the libvirt daemons of real guests again, after their namespace was lost."""
        with self._lock:
            if self.current.real_hosts:
                self.current.real_hosts.start_daemons()

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        self._gate.enter()
        try:
            if self._unfinished is not None or self._stopped:
                self._try_again()
            return self._app(environ, start_response)
        except CloudNotRunning as error:
            return refuse(start_response, error)
        finally:
            self._gate.leave()

    # -- the controls

    def reset(self) -> None:
        """Return to the state of the first start. Raises as `restore` does."""
        self._replace_state(None)
        LOG.info("The cloud at %s was reset", self._settings.base_url)

    def restore(self, name: str) -> None:
        """Return to the state of a snapshot. Raises StateElsewhere, CloudNotRunning and what `StateFiles` raises."""
        self._replace_state(name)
        LOG.info("The cloud at %s was restored from the snapshot %s", self._settings.base_url, name)

    def snapshots(self) -> list[Snapshot]:
        """Return the snapshots, oldest first."""
        return self._files.snapshots()

    def save(self, name: str, *, replace: bool) -> Snapshot:
        """Save a snapshot between two requests. Workflows go on, and after a restore they do so from their journal."""
        with self._alone():
            self._require_own_state()
            with self._gate.closed(_PATIENCE):
                if self.current.real_hosts:
                    return self._save_with_guests(self.current.real_hosts, name, replace)
                return self._files.save(name, replace=replace)

    def delete_snapshot(self, name: str) -> None:
        """Delete a snapshot. Raises NoSuchSnapshot."""
        with self._alone():
            self._files.delete(name)

    # -- from one assembly to the next

    @contextmanager
    def _alone(self) -> Iterator[None]:
        """Run one change at a time, on a cloud that runs. Raises CloudNotRunning."""
        self._gate.leave()
        with run_token.interrupted(), self._lock, preserved():
            if self._stopped:
                raise CloudNotRunning(reason="it was stopped")
            if self._unfinished is not None:
                self._finish(self._unfinished, again=True)
            yield

    def _try_again(self) -> None:
        """Start a cloud whose last start has failed, for example on a full disk. Raises CloudNotRunning."""
        with self._alone():
            self._gate.enter()

    def _save_with_guests(self, hosts: RealHosts, name: str, replace: bool) -> Snapshot:
        """Return the next start resumes the guests: after this save, after a crash in it, and after a restore."""
        self._files.check_name(name, replace=replace)
        self._require_ready()
        _refuse_migration(hosts)
        self._files.require_room(hosts.memory_in_use())
        issued = tokens.export(self.current.embedded.databases["identity"])
        self._unfinished = _Replacement(None, issued, same_files=True)
        self._discard()
        try:
            _refuse_migration(hosts)  # one may have begun while the agent stopped
            hosts.save_guests()
            return self._files.save(name, replace=replace)
        finally:
            self._finish(self._unfinished)

    def _exchange_files(self) -> None:
        if self._settings.real_guests and self._files.prepared:
            from kilonova.wiring.standalone import qemu_guests

            qemu_guests.discard(self._settings.state_dir)
        self._files.exchange()

    def _require_ready(self) -> None:
        if not self.current.cloud.ready:
            raise CloudNotRunning(reason="it is still starting")

    def _require_own_state(self) -> None:
        if (driver := self._conf.compute_driver or "simulated") != "simulated" and not self._settings.real_guests:
            raise StateElsewhere(reason=f"its guests belong to the driver {driver}")
        for address in self.current.databases.elsewhere():
            raise StateElsewhere(reason=f"the database {address} is not an SQLite file there")

    def _replace_state(self, snapshot: str | None) -> None:
        with self._alone():
            self._require_own_state()
            self._require_ready()
            with self._gate.closed(_PATIENCE):
                issued = tokens.export(self.current.embedded.databases["identity"])
                self._files.prepare(snapshot)
                self._unfinished = _Replacement(snapshot, issued)
                self._settings = replace(self._settings, reset_admin=True)  # so that clouds.yaml stays valid
                self._discard()
                self._finish(self._unfinished)

    def _discard(self) -> None:
        self.current.cloud.stop()
        self.current.databases.retire()
        self._shared.cloud_discarded()

    def _finish(self, replacement: _Replacement, *, again: bool = False) -> None:
        """Assemble and start the new parts. again: an earlier try has used the files. Raises CloudNotRunning."""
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
            raise not_running(error) from error
        self._unfinished = None

    def _assemble(self, checked: Callable[[], None]) -> None:
        settings = self._settings
        self._exchange_files()
        databases = Databases(settings, self._conf, self._placement_conf)
        databases.check()
        checked()
        starts = self._files.starts()
        self._seed = None if settings.seed is None else seeds.Seed(f"{settings.seed} {starts.count}")
        of_contents = self._seed or (None if starts.count else seeds.Seed(starts.origin))
        if of_contents is not None:
            self._files.count_start(starts)
        try:
            with seeds.use(of_contents.source("start") if of_contents else None):
                made = assemble(settings, self._conf, databases, self._shared, self._controls)
            if settings.temporary and not starts.count:
                made.embedded.lift_quotas()
        except BaseException:
            databases.retire()
            raise
        self.current = made
        self._shared.cloud_assembled()
        self._app: WsgiApp = Repeatable(made.app, self._seed, made.api) if self._seed else made.app


def _refuse_migration(hosts: RealHosts) -> None:
    if hosts.is_migrating():
        raise StateElsewhere(reason="a guest is in a live migration: try again when that has ended")


def not_running(error: Exception) -> CloudNotRunning:
    """Return the error for the client of a cloud that could not start."""
    return CloudNotRunning(reason=(error.text if isinstance(error, KilonovaError) else format_error(error)).rstrip("."))
