"""Runs kolla-ansible on the controller, and looks at the containers that it has made."""

import json
import re
import subprocess
from functools import partial
from itertools import count

from tests.openstack.access import CLOUD, ETC, HOSTS, control, wait_long

GLOBALS = ETC / "kolla/globals.d"
_NUMBERS = count(len(list(ETC.parent.glob("log/kolla-*.log"))) + 1)


def kolla(*words, fails=False):
    """Run an action, and return its output, which is also in the cloud's log/."""
    log = ETC.parent / f"log/kolla-{next(_NUMBERS)}-{words[0]}.log"
    with log.open("w") as file:
        done = subprocess.run([CLOUD, "call", "kolla", *words], stdin=subprocess.DEVNULL, stdout=file, stderr=file)
    assert bool(done.returncode) == fails, f"See {log}:\n{log.read_text()[-4000:]}"
    return log.read_text()


def list_changed_tasks(output):
    sections = re.findall(r"(?ms)^(?:TASK|RUNNING HANDLER) \[(.*?)\] \*+$(.*?)(?=^TASK|^RUNNING|^PLAY)", output)
    return {name for name, text in sections if re.search(r"(?m)^changed: ", text)}


def podman(host, *words):
    return control("on", host, "podman", *words)


def inspect_containers():
    """Return what Podman knows about each container, by host and name."""
    found = {}
    for host in HOSTS:
        ids = podman(host, "ps", "--all", "--quiet").split()
        found |= {(host, row["Name"]): row for row in json.loads(podman(host, "inspect", *ids) if ids else "[]")}
    return found


def read_start_times():
    return {key: row["State"]["StartedAt"] for key, row in inspect_containers().items()}


def await_health():
    """Wait until every container passes the health check that kolla-ansible gave it. This Podman has no timers."""
    for host, name in inspect_containers():
        command = [CLOUD, "on", host, "podman", "healthcheck", "run", name]
        if name != "kolla_toolbox":
            wait_long(lambda run=command: subprocess.call(run) == 0, explain=partial(podman, host, "logs", name))
