"""An operator who does what the manual advises, and forces down only hosts that are off."""

from contextlib import suppress
from functools import partial

from kilonova.bus import calls
from kilonova.compute import services as compute_services
from kilonova.compute.servers import lock_and_reset
from kilonova.compute.servers.actions import ROWS, WrongState
from kilonova.compute.servers.resize import SourceHostDown
from kilonova.core import states
from kilonova.core.context import service_context
from kilonova.core.errors import KilonovaError
from kilonova.db.queries.hosts import COMPUTE
from tests.sim.restores import services
from tests.sim.restores.intents import DISK, NEWER_DISK, POWER
from tests.workflows import move_requests
from tests.workflows.invariants import get_live_servers

_ROUND_S, _RETRY_S = 10.0, 40.0
_reset_to_error = move_requests.build_requester(lock_and_reset.reset, "error")


class Operator:
    """The operator. patience: for how many seconds a host may be off. acted_at: the time of the latest new step."""

    def __init__(self, cloud, story, users, rules, patience):
        self._cloud, self._story, self._users, self._rules, self._patience = cloud, story, users, rules, patience
        self._tried, self._done, self.acted_at = {}, set(), 0.0

    def work(self):
        while True:
            self._cloud.runner.sleep(_ROUND_S)
            if self._cloud.is_running("api"):
                self._handle_hosts()
                self._adopt_guests()

    def list_findings(self, name):
        """Return the text of a reconciler's dry run; empty if it fails."""
        with suppress(KilonovaError):
            result = self._reconcile(calls.Reconcile(name, dry_run=True))
            return " ".join((*result.done, *(finding.text for finding in result.left)))
        return ""

    def _reconcile(self, request):
        return self._cloud.bus.call(calls.reconcile, request, ctx=service_context(overwrite=False))

    def _is_due(self, step):
        now = self._cloud.runner.seconds
        if now < self._tried.get(step, -_RETRY_S) + _RETRY_S:
            return False
        self._tried[step] = now
        return True

    def _note(self, step):
        if step not in self._done:  # a step that must be repeated does not postpone the deadline for ever
            self._done.add(step)
            self.acted_at = self._cloud.runner.seconds

    def _send(self, name, subject, function, takes=()):
        """Send a request, unless it was just tried. Return the error of its response, if any."""
        if not self._is_due((name, subject)):
            return None
        if (error := self._users.send(name, subject, function, takes, "operator")) is None:
            self._note((name, subject))
        return error

    def _handle_hosts(self):
        cloud = self._cloud
        for host, machine in cloud.machines.items():
            is_forced_down = host in services.list_forced_down(cloud)
            if machine.on and is_forced_down:
                self._send("set up", host, partial(self._force, host, down=False))
            elif not machine.on and cloud.runner.seconds >= machine.since + self._patience:
                if not is_forced_down:
                    self._send("force down", host, partial(self._force, host, down=True))
                for uuid in [uuid for uuid, (_, server) in get_live_servers(cloud).items() if server.host == host]:
                    self._recover(uuid, host)

    def _force(self, host, *, down):
        api = self._cloud.api
        compute_services.set_forced_down(api, *compute_services.get_by_host(api, host, COMPUTE), forced_down=down)

    def _recover(self, uuid, host):
        cloud = self._cloud
        _, server = get_live_servers(cloud).get(uuid, (None, None))
        forced_down = services.list_forced_down(cloud)
        if server is None or server.host != host or cloud.machines[host].on or host not in forced_down:
            return
        if server.vm_state == states.RESIZED:
            error = self._send("revertResize", uuid, partial(move_requests.revert, cloud, uuid), {POWER, NEWER_DISK})
            has_guest = any(guest.spec.uuid == uuid for guest in cloud.driver.list_all_guests())
            if has_guest or not isinstance(error, SourceHostDown):  # else both hosts are lost
                return
        # It gives up the disks on hosts that are down, and no others.
        is_given_up = any(place in forced_down for place in self._rules.list_holders(uuid) or [host])
        error = self._send("evacuate", uuid, partial(move_requests.evacuate, cloud, uuid), [DISK] * is_given_up)
        if isinstance(error, WrongState) and server.vm_state not in ROWS["evacuate"].vm_states and host in cloud.lost:
            self._send("reset to error", uuid, partial(_reset_to_error, cloud, uuid))

    def _adopt_guests(self):
        cloud = self._cloud
        unknown = {guest.spec.uuid for guest in cloud.driver.list_all_guests()} - get_live_servers(cloud).keys()
        if not unknown or not self._is_due("adopt"):
            return
        findings = self.list_findings("newer_guests")
        if reported := sorted(uuid for uuid in unknown if uuid in findings):
            self._story.tell(f"operator: reconcile newer_guests --apply-all, which reports {', '.join(reported)}")
            try:
                done = self._reconcile(calls.Reconcile("newer_guests", apply_all=True)).done
            except KilonovaError as error:
                self._story.tell(f"   {type(error).__name__}: {error.text[:200]}")
                return
            for text in done:
                self._story.tell(f"   {text[:200]}")
            for uuid in reported:
                self._note(("adopt", uuid, bool(done)))
