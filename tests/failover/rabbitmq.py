"""A RabbitMQ cluster: Debian's 3.10, or conda-forge's 4."""

import json
import os
import re
import socket
import threading
import time
from contextlib import suppress

import amqp

from tests.failover.cluster import RECOVERS_WITHIN, Cluster
from tests.support.waiting import wait_until

VIRTUAL_HOSTS = ("cell1", "cell2", "probe")
DEBIAN = "/usr/lib/rabbitmq"
_PROBE_SECONDS = 4
_DEFINITIONS = {
    "users": [{"name": "kilonova", "password": "secret", "tags": ""}],
    "vhosts": [{"name": name} for name in VIRTUAL_HOSTS],
    "permissions": [
        {"user": "kilonova", "vhost": name, "configure": ".*", "write": ".*", "read": ".*"} for name in VIRTUAL_HOSTS
    ],
}


class RabbitMQ(Cluster):
    """prefix: the directory whose `bin` has the server. ticktime: seconds after which a silent node is excluded."""

    def __init__(self, network, size, prefix=DEBIAN, ticktime=60):
        super().__init__(network, "mq", size)
        self._queues = [machine.name for machine in self.machines]
        for machine in self.machines:
            (machine.data / "definitions.json").write_text(json.dumps(_DEFINITIONS))
            (machine.data / "rabbitmq.conf").write_text(self._configure(machine) + f"net_ticktime = {ticktime}\n")
            machine.add(
                "rabbitmq",
                program=[f"{prefix}/bin/rabbitmq-server"],
                HOME=machine.data,
                PATH=f"{prefix}/bin:{os.environ['PATH']}",
                RABBITMQ_NODENAME=f"rabbit@{machine.name}",
                RABBITMQ_CONFIG_FILE=machine.data / "rabbitmq.conf",
                RABBITMQ_CONF_ENV_FILE=machine.data / "none",
                RABBITMQ_ENABLED_PLUGINS_FILE=machine.data / "none",
                RABBITMQ_MNESIA_BASE=machine.data,
                RABBITMQ_LOG_BASE=machine.data,
                RABBITMQ_LOGS="-",
                RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="-setcookie failover +sbwt none +sbwtdcpu none +sbwtdio none",
            )

    def _configure(self, machine):
        lines = [
            "cluster_partition_handling = pause_minority",
            "cluster_formation.peer_discovery_backend = classic_config",
        ]
        lines += [
            f"cluster_formation.classic_config.nodes.{number} = rabbit@{peer.name}"
            for number, peer in enumerate(self.machines, 1)
        ]
        lines += [f"load_definitions = {machine.data}/definitions.json"] if machine is self.machines[0] else []
        return "\n".join(lines) + "\n"

    def url(self, virtual_host):
        return f"rabbit://{','.join(f'kilonova:secret@{one.address}:5672' for one in self.machines)}/{virtual_host}"

    def start(self):
        for machine in self.machines:  # only the first has the users, so the others serve only as its peers
            machine.start()
        # A queue that is created before all nodes have joined has fewer members.
        wait_until(lambda: all(_probe(one, []) for one in self.machines), RECOVERS_WITHIN, interval=1)
        wait_until(lambda: all(_probe(one, [one.name]) for one in self.machines), RECOVERS_WITHIN, interval=1)

    def serves(self, failed=()):
        """Each node must serve a client that reconnects, with the queues that were created on each node."""
        return all(_probe(one, self._queues) for one in self.machines if one not in failed)

    def rejoin(self, machine):
        """With Mnesia, a node that was excluded while it was frozen stays apart until it is restarted."""
        time.sleep(5)
        if "running_partitioned_network" in machine.processes[0].output:
            _restart(machine)

    def wait_until_whole(self):
        """A node of RabbitMQ 3.10 can stay paused if a partition ends while it pauses. It is restarted."""
        with suppress(AssertionError):
            wait_until(lambda: all(_probe(one, []) for one in self.machines), RECOVERS_WITHIN / 2, interval=1)
        for machine in (one for one in self.machines if not _probe(one, [])):
            _restart(machine)
        super().wait_until_whole()

    def is_whole(self):
        """After a partition, the replica of a queue can crash in RabbitMQ 4.2. Its node is restarted."""
        for machine in self.machines:
            if re.search(r"State machine \S+ terminating", machine.processes[0].output):
                _restart(machine)
        return self.serves()


def _restart(machine):
    print(f"           {machine} is restarted, because it has not rejoined properly", flush=True)
    machine.kill()
    machine.start()


def _probe(machine, queues):
    """Return whether a node admits a client, and delivers a message through each of these queues."""
    login = {"userid": "kilonova", "password": "secret", "virtual_host": "probe"}
    connection = amqp.Connection(machine.address, connect_timeout=_PROBE_SECONDS, confirm_publish=True, **login)
    timer = threading.Timer(_PROBE_SECONDS, _shut_down, [connection])
    timer.start()
    try:
        connection.connect()
        return all(_delivers(connection.channel(), queue) for queue in queues)
    except (OSError, amqp.AMQPError, amqp.exceptions.MessageNacked):
        return False
    finally:
        timer.cancel()
        connection.collect()


def _delivers(channel, queue):
    channel.queue_declare(queue, durable=True, auto_delete=False, arguments={"x-queue-type": "quorum"})
    channel.queue_bind(queue, "amq.direct", queue)
    channel.basic_publish(amqp.Message(b"probe"), "amq.direct", queue)
    return channel.basic_get(queue, no_ack=True) is not None


def _shut_down(connection):
    with suppress(OSError, AttributeError):  # it may be closed already
        connection._transport.sock.shutdown(socket.SHUT_RDWR)
