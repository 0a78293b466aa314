"""The faults, and how each is applied, measured and ended. A seed chooses their kinds, targets and lengths."""

import signal
import threading
import time
from contextlib import ExitStack, contextmanager, suppress

from tests.failover.cluster import RECOVERS_WITHIN
from tests.failover.history import Outage
from tests.failover.probe import Probe
from tests.support.waiting import wait_until

BREAKAGES = ("kill", "freeze", "partition", "drop from", "drop to")
"""What can happen to any machine. The last two are partitions in one direction."""
_DOWN_AFTER = 75  # seconds after which a host's recovery has begun


class Faults:
    """Applies one fault at a time to a region. clusters: those with three nodes."""

    def __init__(self, region, clusters, chance):
        self._region, self._clusters, self._chance = region, clusters, chance
        self._probe, self._admin = Probe(region), region.login("admin", "admin").at("2.96")
        self.kinds = {
            "node": self._fail_node,
            "brief": self._fail_node_briefly,
            "failover": self._fail_over,
            "majority": self._lose_majority,
            "controller": self._fail_controller,
            "clock": self._jump_clock,
            "agent": self._fail_agent,
            "recovery": self._fail_during_recovery,
        }

    def apply(self, kind, how=None):
        """Apply a fault, end it, and wait until the clusters are whole. how: the breakage, if not the seed's."""
        cluster, chosen = self._chance.choice(self._clusters), self._chance.choice((*BREAKAGES, "split"))
        cluster.wait_until_whole()  # a node may have failed late after the last fault
        self.kinds[kind](cluster, how or chosen)
        self._region.history.outages[-1].ended = time.monotonic()
        cluster.wait_until_whole()

    def _fail_node(self, cluster, how):
        """One node fails, and work must resume without it."""
        node, role = self._choose_node(cluster)
        outage = self._begin(f"{how} {role}")
        with self._broken(how, [node], cluster):
            self._measure(outage, lambda: cluster.serves([node]))
            time.sleep(self._chance.uniform(0, 10))

    def _fail_over(self, cluster, _):
        self._fail_node(cluster, "stop")

    def _fail_node_briefly(self, cluster, how):
        """One node fails for so short a time that the cluster may not react."""
        (node, role), seconds = self._choose_node(cluster), self._chance.randint(3, 15)
        outage = self._begin(f"{how} {role} briefly")
        with self._broken(how, [node], cluster):
            time.sleep(seconds)
        self._measure(outage, cluster.serves)

    def _lose_majority(self, cluster, how):
        nodes, seconds = self._chance.sample(cluster.machines, 2), self._chance.randint(20, 80)
        outage = self._begin(f"{how} two {cluster.name} nodes")
        with self._broken(how, nodes, cluster):
            time.sleep(seconds)
        self._measure(outage, cluster.serves)

    def _fail_controller(self, _, how):
        how = "partition" if how == "split" else how
        outage = self._begin(f"{how} a controller", loses_requests=True)
        with self._broken(how, [self._chance.choice(self._region.controllers)]):
            self._measure(outage, lambda: True)
            time.sleep(self._chance.uniform(0, 20))
        self._wait_until_ready()

    def _jump_clock(self, *_):
        process, seconds = self._chance.choice(sorted(self._region.clocks)), self._chance.choice((600, 86400))
        outage = self._begin(f"clock of {process} jumps")
        self._region.clocks[process].write_text(f"{self._chance.choice('+-')}{seconds}\n")
        time.sleep(self._chance.uniform(5, 20))
        self._measure(outage, lambda: True)
        self._region.clocks[process].write_text("+0\n")
        time.sleep(5)

    def _fail_agent(self, _, how):
        """An agent is down for long, and its host loses the network for one check. It must not be fenced."""
        host, how = self._choose_host(), "freeze" if how == "freeze" else "kill"
        outage = self._begin(f"{how} an agent")
        with self._broken(how, [host.machine]):
            time.sleep(_DOWN_AFTER)
            host.cut_off()
            time.sleep(25)
            host.reconnect()
        self._bring_back(host)
        self._measure(outage, lambda: True)

    def _fail_during_recovery(self, cluster, how):
        """A host is cut off with its guests running, and the cluster fails before, while or after it is fenced."""
        host, phase = self._choose_host(), self._chance.choice(("before", "while", "after"))
        outage, fenced, broken = (
            self._begin(f"{how} {cluster.name} {phase} fencing"),
            threading.Event(),
            threading.Event(),
        )
        node = cluster.find_primary() or self._chance.choice(cluster.machines)
        self._region.observer.while_fencing = lambda: fenced.set() or (phase == "while" and broken.wait(30))
        host.cut_off()
        fenced.wait(50 if phase == "before" else 2 * _DOWN_AFTER)
        time.sleep(self._chance.uniform(0.3, 2) if phase == "after" else 0)
        with self._broken(how, [node], cluster):
            broken.set()
            self._measure(outage, lambda: cluster.serves([node]), without=host)
            self._wait_for_recovery(host)
        host.reconnect()
        self._bring_back(host)

    def _wait_for_recovery(self, host):
        """Wait until the servers have moved. Those without room may stay, and a host with only such is not fenced."""

        def has_ended():
            response = self._admin.request("GET", f"/hosts/{host.name}/recovery", service="/scheduler")
            recovery = response.body["recovery"] if response.status == 200 else {}
            if not recovery.get("current"):
                return False
            return (
                recovery["status"] in ("done", "incomplete", "reported") or "could be evacuated" in recovery["reason"]
            )

        try:
            wait_until(has_ended, RECOVERS_WITHIN, interval=2)
        except AssertionError:
            self._region.history.leftovers.append(f"the recovery of {host.name} has not ended")

    def _bring_back(self, host):
        """Do what the manual asks of an operator when a host returns."""

        def is_up():
            response = self._admin.request("GET", f"/os-services?host={host.name}")
            (service,) = response.body["services"] if response.status == 200 else ({},)
            if service.get("forced_down"):
                self._admin.request("PUT", f"/os-services/{service['id']}", {"forced_down": False})
            return service.get("state") == "up"

        host.power_on()
        try:
            wait_until(is_up, RECOVERS_WITHIN, interval=2)
        except AssertionError:
            self._region.history.leftovers.append(f"{host.name} cannot be marked as up")

    def _wait_until_ready(self):
        with suppress(AssertionError):  # the end of the seed reports it
            wait_until(lambda: not self._region.list_unready(), 120, interval=2)

    def _choose_node(self, cluster):
        primary, node, prefers_primary = (
            cluster.find_primary(),
            self._chance.choice(cluster.machines),
            self._chance.random() < 0.7,
        )
        if primary is None:
            return node, f"a {cluster.name} node"
        return (primary, "the primary") if prefers_primary or node is primary else (node, "a standby")

    def _choose_host(self):
        """Return the fullest host of the cell that has the most."""
        return max(self._region.hosts[:3], key=lambda host: len(host.list_running()))

    def _begin(self, name, **more):
        print(f"  {time.strftime('%T')} {name}", flush=True)
        self._region.history.outages.append(Outage(name, time.monotonic(), **more))
        return self._region.history.outages[-1]

    def _measure(self, outage, serves, without=None):
        began = time.monotonic()
        wait_until(serves, RECOVERS_WITHIN, interval=0.5, explain=lambda: "The cluster itself has not recovered.")
        outage.cluster = time.monotonic() - began
        outage.work = self._probe.measure([host for host in self._region.hosts if host is not without])
        work = "never" if outage.work is None else f"{outage.work:.0f} s later"
        print(f"           the cluster served after {outage.cluster:.0f} s, and work resumed {work}", flush=True)

    @contextmanager
    def _broken(self, how, machines, cluster=None):
        """Besides BREAKAGES: `stop` is orderly, and `split` cuts a node off from its cluster but not from clients."""
        network = self._region.network
        with ExitStack() as stack:
            for machine in machines:
                pairs = {
                    "partition": [(machine, None), (None, machine)],
                    "drop from": [(machine, None)],
                    "drop to": [(None, machine)],
                    "split": [(machine, peer) for peer in cluster.machines if peer is not machine] if cluster else [],
                }.get(how, [])
                stack.callback(network.restore, *(network.drop(*pair) for pair in pairs))
                if how == "freeze":
                    if cluster is not None:
                        stack.callback(cluster.rejoin, machine)
                    machine.send_signal(signal.SIGSTOP)
                    stack.callback(machine.send_signal, signal.SIGCONT)
                elif how in ("kill", "stop"):
                    machine.kill() if how == "kill" else machine.stop()
                    stack.callback(machine.start)
            yield
