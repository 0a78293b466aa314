"""Selects the notifications of a request that are compared, and pairs Nova's with Kilonova's."""

from difflib import SequenceMatcher


def reduce_notifications(messages):
    """Return the versioned notifications, and the unversioned ones about servers, each with a name.

    The name of an update includes the new states. Nova sends an update whenever it saves a server. So after the first
    of a request, those that change no state are left out, and so are those of periodic tasks about deleted servers.
    """
    reduced, last_update = {"versioned": [], "unversioned": []}, {}
    for message in messages:
        form = "versioned" if "nova_object.data" in message["payload"] else "unversioned"
        name, payload = message["event_type"].removeprefix("compute.instance."), _unwrap(message["payload"])
        if form == "unversioned" and name == message["event_type"]:
            continue
        name = name.removeprefix("instance.")
        if name == "update":
            change = payload.get("state_update", payload)
            name = f"update({change['state']},{change['new_task_state']})"
            if change["old_state"] == "deleted" or name == last_update.get(form):
                continue
            last_update[form] = name
        reduced[form].append(
            {"event": name, "publisher": message["publisher_id"], "priority": message["priority"]} | payload
        )
    return reduced


def _unwrap(value):
    """Return a value in which each versioned object is its fields, with its type and version as `object`."""
    if isinstance(value, list):
        return [_unwrap(item) for item in value]
    if not isinstance(value, dict):
        return value
    if "nova_object.data" not in value:
        return {name: _unwrap(member) for name, member in value.items()}
    kind = " ".join(value[f"nova_object.{part}"] for part in ("namespace", "name", "version"))
    return {"object": kind} | _unwrap(value["nova_object.data"])


def align(nova, kilonova):
    """Yield (name, Nova's, Kilonova's). One is None if that cloud has no such notification at this position."""
    names = [[message["event"] for message in messages] for messages in (nova, kilonova)]
    for kind, start, end, own_start, own_end in SequenceMatcher(None, *names, autojunk=False).get_opcodes():
        expected, actual = nova[start:end], kilonova[own_start:own_end]
        if kind == "equal":
            yield from ((pair[0]["event"], *pair) for pair in zip(expected, actual, strict=True))
        else:
            yield from ((message["event"], message, None) for message in expected)
            yield from ((message["event"], None, message) for message in actual)
