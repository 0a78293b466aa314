"""The attachments API."""

from tests.differential.services.cinder.resources import (
    CONNECTOR,
    MISSING,
    OTHER_SERVER,
    SERVER,
    act,
    attach,
    create_type,
    create_volume,
    get_id,
    reset,
)


def _reserve(client, volume, **fields):
    """Request an attachment, and return its path if it was created."""
    response = client.post("/attachments", {"attachment": {"volume_uuid": get_id(volume)} | fields})
    return f"/attachments/{response.body['attachment']['id']}" if response.status == 200 else None


def _connect(client, attachment, connector=CONNECTOR):
    client.put(attachment, {"attachment": {"connector": connector}})


def case_steps(run):
    volume, member = create_volume(run.member), run.member.at("3.54")
    attachment = _reserve(member, volume, instance_uuid=SERVER)
    for step in (
        lambda: None,
        lambda: _connect(member, attachment),
        lambda: act(member, attachment, "os-complete"),
        lambda: act(member, attachment, "os-complete", {}),
        lambda: _connect(member, attachment, {"host": "second"}),
        lambda: member.delete(attachment),
    ):
        step()
        member.get(attachment)
        run.admin.get(volume)
    for fields in ({"connector": CONNECTOR}, {"connector": CONNECTOR, "mode": "ro"}, {"connector": {}}):
        attachment = _reserve(member, volume, **fields)
        act(member, attachment, "os-complete")
        run.admin.get(volume)
        member.delete(attachment)
    act(member, volume, "os-update_readonly_flag", {"readonly": True})
    _connect(member, _reserve(member, volume, mode="rw", connector=None))


def case_invalid(run):
    volume, member = create_volume(run.member), run.member.at("3.54")
    refused = {
        "volume_uuid": (MISSING, "x", None),
        "instance_uuid": ("x", None),
        "connector": ("x",),
        "mode": ("x", None),
        "unknown": (1,),
    }
    for name, values in refused.items():
        for value in values:
            _reserve(member, volume, **{name: value})
    _reserve(run.member.at("3.53"), volume, mode="ro")
    for client in (run.member.at("3.26"), run.reader.at("3.54"), run.other.at("3.54")):
        _reserve(client, volume)
    for status in ("error", "maintenance", "creating", "attaching"):
        reset(run, volume, status)
        _reserve(member, volume)
    reset(run, volume, "available")
    attachment = _reserve(member, volume)
    for connector in ({}, None, "x", {"ip": "192.0.2.1"}):
        _connect(member, attachment, connector)
    act(run.member.at("3.43"), attachment, "os-complete")
    for client, path in ((run.reader, attachment), (run.other, attachment), (member, f"/attachments/{MISSING}")):
        client = client.at("3.54")
        client.get(path)
        _connect(client, path)
        act(client, path, "os-complete")
        client.delete(path)
    reset(run, volume, "error")
    _connect(member, attachment)
    member.delete(attachment)
    member.get(volume)


def case_second_attachment(run):
    volume, member = create_volume(run.member), run.member.at("3.54")
    first = attach(run.member, volume)
    for fields in ({}, {"instance_uuid": OTHER_SERVER}):
        _reserve(member, volume, **fields)
    second = _reserve(member, volume, instance_uuid=SERVER)
    _connect(member, second, {"host": "second"})
    third = _reserve(member, volume, instance_uuid=SERVER, connector={"host": "third"})
    for attachment in (first, third, second):
        member.get(volume)
        member.delete(attachment)
    create_type(run, "shared", {"multiattach": "<is> True"})
    attach(run.member, volume := create_volume(run.member, volume_type=run.unique("shared")))
    second = _reserve(member, volume, instance_uuid=OTHER_SERVER)
    member.get(volume)
    _reserve(member, volume)
    act(run.member.at("3.68"), volume, "os-begin_detaching")
    _connect(member, second)
    act(member, second, "os-complete")
    member.get(volume)


def case_lists(run):
    first, second, member = create_volume(run.member), create_volume(run.member), run.member.at("3.54")
    attachment = attach(run.member, first)
    _reserve(member, second, instance_uuid=OTHER_SERVER)
    queries = (
        "", f"volume_id={get_id(first)}", f"instance_id={OTHER_SERVER}", "attach_status=reserved", "status=reserved",
        "unknown=1", "all_tenants=1", "sort=attach_status:asc&limit=1", "sort=attach_status&offset=1", "sort=unknown",
        f"sort=attach_status:asc&marker={get_id(attachment)}", f"marker={MISSING}", "limit=x",
    )  # fmt: skip
    for query in queries:
        member.get(f"/attachments?{query}")
    run.member.at("3.27").get("/attachments/detail?unknown=1")
    run.member.at("3.26").get("/attachments")
    for client in (run.reader, run.other):
        client.at("3.54").get("/attachments")
    for query in (f"all_tenants=1&project_id={run.project}", "attached_host=client", "unknown=1"):
        run.admin.at("3.54").get(f"/attachments?{query}")
