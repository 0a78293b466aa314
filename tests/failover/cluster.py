"""What the faults need from a cluster of database servers or brokers."""

from abc import ABC, abstractmethod

from tests.support.waiting import wait_until

RECOVERS_WITHIN = 300.0  # seconds


class Cluster(ABC):
    """A cluster on machines of its own. With a size of one, it only serves the tests of the other cluster."""

    def __init__(self, network, name, size):
        self.name, self.machines = name, [network.add(f"{name}{number}") for number in range(1, size + 1)]

    @abstractmethod
    def start(self):
        """Form the cluster for the first time."""

    @abstractmethod
    def serves(self, failed=()):
        """Return whether the cluster accepts a write from a new client, without the machines that have failed."""

    @abstractmethod
    def is_whole(self):
        """Return whether every machine is a member again."""

    def find_primary(self):
        """Return the machine that clients use, if they use only one."""
        return None  # noqa: RET501 - others return a machine

    def rejoin(self, machine):  # noqa: B027 - most clusters need nothing
        """Do what the manual asks of an operator after a machine was frozen."""

    def wait_until_whole(self):
        wait_until(lambda: self.is_whole() and self.serves(), RECOVERS_WITHIN, interval=1, explain=lambda: self.name)
