"""Runs one seed's requests, backup, restore and failures of hosts, and waits until records and guests agree."""

from functools import partial
from types import SimpleNamespace
from unittest.mock import patch

from kilonova.compute.settings import ComputeSettings
from kilonova.conductor import reconciler_loop
from tests.sim.cloud import FaultRates
from tests.sim.hypervisors import EFFECT
from tests.sim.restores import services
from tests.sim.restores.agreement import list_disagreements
from tests.sim.restores.cloud import RestorableCloud
from tests.sim.restores.intents import Intents
from tests.sim.restores.operator import Operator
from tests.sim.restores.plan import DATABASES, HOSTS, build_plan
from tests.sim.restores.rules import Rules
from tests.sim.restores.story import Story
from tests.sim.restores.users import Users
from tests.sim.run import run_seed
from tests.sim.scenario import OUTSIDE
from tests.sim.thread_scheduler import current
from tests.workflows.cloud import QUOTAS
from tests.workflows.scenarios import volume

DEADLINE_S = 300.0
_ROUND_S = 75.0
"""Each reconciler runs within this time."""
_LEAST_S = 130.0
"""By then, reconcilers have repaired what they saw in their first run."""
_COMPARE_S = 15.0
_REQUEST_S = 20.0
"""For how long a user waits for the end of a request."""


def simulate(seed, *, is_traced=False):
    """Run a seed. The outcome's journal is its story."""
    # The CPU time of reconcilers sets their pauses, and differs from run to run.
    with patch.object(reconciler_loop, "time", SimpleNamespace(thread_time=float)):
        return run_seed(build_plan(seed), _run, is_traced=is_traced)


def _run(runner, plan, folder, journal):
    settings = ComputeSettings(quotas=QUOTAS, shelved_offload_time=plan.shelved_offload_time)
    cloud, story = RestorableCloud(folder, settings, runner=runner), Story(runner)
    try:
        director = runner.start("director", Director(cloud, story, plan).play, OUTSIDE)
        story.on_violation = partial(runner.wake, director.ended)
        runner.wait(director.ended)
        if story.violation is not None:
            raise story.violation
    finally:
        runner.on_point = None
        journal.append(story.format())
        cloud.close()


class Director:
    """Makes the events of a plan happen."""

    def __init__(self, cloud, story, plan):
        self._cloud, self._runner, self._story, self._plan = cloud, cloud.runner, story, plan
        self._intents = Intents(cloud)
        self._rules = Rules(cloud, story, self._intents)
        self._users = Users(cloud, story, self._intents, plan.seed)
        self._operator = Operator(cloud, story, self._users, self._rules, plan.patience)
        self._armed, self._threads = [], []

    def play(self):
        cloud, plan = self._cloud, self._plan
        for name in ("api", "scheduler", *plan.conductors, *HOSTS):
            cloud.start(name)
        self._runner.sleep(1)
        cloud.own_volumes = frozenset(volume(cloud) for _ in range(2))
        cloud.before_effect, self._runner.on_point = self._rules.let_guests_write, self._on_point
        for _ in range(2):
            self._users.create()
        self._pause(None)
        cloud.troubles = FaultRates(slow_commands=plan.slow_commands, late_casts=plan.slow_commands / 2)
        self._runner.start("operator", self._operator.work)
        for number, seconds in enumerate(plan.pauses):
            self._play_request(number, seconds)
        for thread in self._threads:  # the list may grow meanwhile
            thread.join()
        cloud.troubles = FaultRates()
        self._await_agreement()

    def _play_request(self, number, seconds):
        plan = self._plan
        while not self._cloud.is_running("api"):
            self._runner.sleep(1)
        events = [(plan.backup, self._back_up), (plan.restore, self._stop_for_restore)]
        events += [(failure.moment, partial(self._fail, failure)) for failure in plan.failures]
        if plan.restore is not None and number == plan.restore.request:
            self._let_backup_age()
        self._armed = [
            (moment.kind, self._runner.counts[moment.kind] + moment.number, event)
            for moment, event in events
            if moment is not None and moment.request == number
        ]
        self._users.send_any(plan.preferred[number])
        self._pause(seconds)
        while self._armed:
            self._armed.pop(0)[2]()

    def _let_backup_age(self):
        """Advance the clock, if all is quiet, so that the deadlines in the backup pass."""
        cloud, runner = self._cloud, self._runner
        is_quiet = all(thread.is_over for thread in self._threads) and not services.list_busy_servers(cloud)
        if self._plan.age and is_quiet and not self._intents.has_overridden:
            self._story.tell(f"{self._plan.age} s pass")
            runner.seconds += self._plan.age
            runner.sleep(2)

    def _pause(self, seconds):
        """Wait for some seconds, or else until the latest server is idle and its guest has written."""
        end = self._runner.seconds + _REQUEST_S
        while seconds is None and self._runner.seconds < end:
            self._runner.sleep(1)
            if self._users.latest not in services.list_busy_servers(self._cloud):
                break
        self._runner.sleep(seconds or 1.5)

    def _on_point(self, what, kind):
        if kind == EFFECT and "placement" not in what:
            processes = (one.name for one in reversed(current().processes) if one.name in self._cloud.processes)
            self._rules.check(f"{what.removesuffix(': done')}, {next(processes, 'outside')}/{current().name}")
        for armed in [armed for armed in self._armed if armed[:2] == (kind, self._runner.counts[kind])]:
            self._armed.remove(armed)
            armed[2]()

    def _later(self, seconds, function):
        self._threads.append(self._runner.start("later", lambda: (self._runner.sleep(seconds), function()), OUTSIDE))

    # -- events, which may happen at a yield point and so must not have one

    def _back_up(self):
        plan = self._plan
        self._story.tell("BACKUP" + (f", a database every {plan.dump_gap} s" if plan.dump_gap else ""))
        for number, name in enumerate(plan.databases):
            dump = partial(self._cloud.back_up, DATABASES[name])
            if number and plan.dump_gap:
                self._later(number * plan.dump_gap, dump)
            else:
                dump()
        if plan.restore is None:
            self._later(plan.lag, self._restore)

    def _stop_for_restore(self):
        self._story.tell(f"STOP {', '.join(self._plan.returns)}")
        self._intents.interrupt()
        for name in self._plan.returns:
            self._cloud.kill(name)
        self._later(2, self._restore)

    def _restore(self):
        cloud, plan = self._cloud, self._plan
        names = [name for group in plan.databases for name in DATABASES[group]]
        cloud.await_commits(names)
        self._rules.check("the time before the restore")
        self._intents.interrupt()
        self._story.tell(f"RESTORE {', '.join(plan.databases) or 'nothing'}" + " while all runs" * (not plan.restore))
        cloud.restore(names)
        self._rules.accept_losses()
        for name, seconds in plan.returns.items():
            self._later(seconds, partial(self._start, name))

    def _start(self, name):
        if name not in HOSTS or self._cloud.machines[name].on:
            self._story.tell(f"START {name}")
            self._cloud.start(name)

    def _fail(self, failure):
        cloud = self._cloud
        hosts = [guest.host for guest in cloud.driver.list_all_guests() if guest.spec.uuid == self._users.latest]
        hosts = [host for host in hosts or HOSTS if cloud.machines[host].on]
        self._rules.check("the time before a failure")
        self._intents.interrupt()
        for host in hosts if failure.kind == "agents" or not hosts else [self._runner.random.choice(hosts)]:
            if failure.kind in ("agent", "agents"):
                self._story.tell(f"KILL the agent of {host}")
                cloud.kill(host)
                self._later(failure.seconds, partial(self._start, host))
                continue
            self._story.tell(f"POWER OFF {host}" + " for good" * (failure.kind == "lost"))
            cloud.switch_off(host)
            cloud.machines[host].since = self._runner.seconds
            if failure.kind == "lost":
                cloud.lost.add(host)
            else:
                self._later(failure.seconds, partial(self._switch_on, host))
        self._rules.accept_losses()

    def _switch_on(self, host):
        self._story.tell(f"POWER ON {host}")
        self._cloud.machines[host].on = True
        self._cloud.start(host)

    # -- the end

    def _await_agreement(self):
        """Return when all has agreed for a round of the reconcilers."""
        runner, back_at, agreed_at = self._runner, self._runner.seconds, None
        self._story.tell("ALL ARE BACK")
        while agreed_at is None or runner.seconds < max(agreed_at + _ROUND_S, back_at + _LEAST_S):
            runner.sleep(_COMPARE_S)
            self._rules.check("an earlier step")
            found = list_disagreements(self._cloud, self._rules, self._intents, self._operator)
            agreed_at = None if found else agreed_at or runner.seconds
            if found and runner.seconds > max(back_at, self._operator.acted_at) + DEADLINE_S:
                self._story.fail(4, "; ".join(found))
                return
        self._story.tell(f"All has agreed since {agreed_at:.0f} s")
