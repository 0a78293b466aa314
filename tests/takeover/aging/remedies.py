"""Follows the remedies of an import's obstacles as an operator does: with Nova's API, Neutron's, or an option."""

import re
from pathlib import Path

from kilonova.takeover.obstacle_kinds import KINDS

MANUAL = Path(__file__).parents[3] / "docs/deploy/migrating-from-nova.md"
_UUID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_OFF = ("stopped", "shelved", "shelved_offloaded")
_AROUND_A_STOP = {
    "active": (("stop",), ("start",)),
    "error": (("stop",), ()),
    "paused": (("unpause", "stop"), ("start", "pause")),
    "suspended": (("resume", "stop"), ("start", "suspend")),
}
"""By state: the actions that stop a server, and those that give it that state again."""


def _find_uuid(text):
    found = _UUID.search(text)
    assert found, "it names nothing to apply the remedy to"
    return found[0]


class Operator:
    """nova: a `RealNova`, or its stand-in for the recorded Nova.

    options: those that the remedies ask for in each pass.
    final_options: those for the last pass alone.
    """

    def __init__(self, cloud, nova):
        self.cloud, self.nova, self.options, self.final_options = cloud, nova, [], []

    def follow(self, obstacle):
        """Follow a remedy. Raises AssertionError if it is not listed, or none that the oddities should need."""
        kind = obstacle["kind"]
        assert kind in KINDS, "its kind is unknown"
        assert kind in _REMEDIES, "no oddity should need this remedy"
        words, follow = _REMEDIES[kind]
        assert words in obstacle["remedy"], f"its remedy lacks {words!r}"
        follow(self, obstacle)
        assert f"`{kind}`" in MANUAL.read_text(), "the manual does not list its kind"

    def find_server(self, obstacle):
        return self.cloud.find_server(_find_uuid(obstacle["subject"]))


def _end_task(operator, obstacle):
    operator.nova.reset_state(operator.find_server(obstacle), "error")


def _reset_state(operator, obstacle):
    server = operator.find_server(obstacle)
    state = "active" if server.host else "error"
    operator.nova.reset_state(server, state)
    server.expect(vm_state=state)


def _unrescue(operator, obstacle):
    server = operator.find_server(obstacle)
    operator.nova.unrescue(server)
    server.expect(vm_state="active")


def _confirm(operator, obstacle):
    server = operator.find_server(obstacle)
    try:
        operator.nova.confirm_resize(server)
    except AssertionError:
        if "If that fails, run `openstack server set --state active`" not in obstacle["remedy"]:
            raise
        operator.nova.reset_state(server, "active")
    server.expect(vm_state="active")


def _end_build(operator, obstacle):
    """Only a server without a host may be lost. A build request has no server."""
    uuid = _find_uuid(obstacle["subject"])
    server = next((server for server in operator.cloud.servers if server.uuid == uuid), None)
    if server and "`openstack server set --state error`" in obstacle["remedy"]:
        operator.nova.reset_state(server, "error")
        return
    assert "delete it" in obstacle["remedy"], "it has no remedy for a build that never ends"
    assert not (server and server.host), "its remedy destroys a guest"
    operator.nova.delete(uuid)
    if server:
        server.expected.clear()


def _bind_port(operator, obstacle):
    server = operator.find_server(obstacle)
    assert server.has_unbound_port, "Neutron has bound the port"
    operator.nova.bind_port(_find_uuid(obstacle["problem"]), server.host)


def _change_property(operator, obstacle):
    server = operator.find_server(obstacle)
    assert server.supported_property, "the server has nothing that Kilonova lacks"
    name, value = server.supported_property
    assert name in obstacle["problem"], f"it does not name {name}"
    (row,) = server.select("instances")
    if row["task_state"] or (state := row["vm_state"]) not in (*_AROUND_A_STOP, *_OFF):
        assert "If Nova refuses to stop it, first run `openstack server set --state active`" in obstacle["remedy"]
        operator.nova.reset_state(server, state := "active")
        server.expect(vm_state=state)
    before, after = _AROUND_A_STOP.get(state, ((), ()))
    for action in before:
        operator.nova.change_power(server, action)
    operator.nova.set_image_property(server, name, value)
    for action in after:
        operator.nova.change_power(server, action)
    if state == "error":
        operator.nova.reset_state(server, state)


def _set_aside(operator, obstacle):
    host = re.search(r"host (\S+)", obstacle["subject"])[1]
    operator.options += ["--set-aside", host]


def _leave_out(operator, _obstacle):
    operator.final_options = ["--leave-out-damaged"]


_REMEDIES = {
    "task": ("`openstack server set --state error`", _end_task),
    "state": ("`openstack server set --state active`, or `--state error` if it has no guest", _reset_state),
    "rescue": ("Unrescue it", _unrescue),
    "resize": ("Confirm or revert", _confirm),
    "build": ("Wait until it is built", _end_build),
    "port_binding": ("`openstack port set --host HOST PORT`", _bind_port),
    "hardware": ("stop it, change the property with `nova-manage image_property set`, and start it", _change_property),
    "hypervisor": ("--set-aside", _set_aside),
    "leftover": ("--leave-out-damaged", _leave_out),
}
"""By kind: the words of the remedy that the function follows."""
