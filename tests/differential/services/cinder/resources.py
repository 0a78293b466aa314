"""Builders of the volumes, snapshots, types and images of cases. Their exchanges are not compared."""

from kilonova.embedded.images.placeholders import build_empty_qcow2

MISSING = "00000000-0000-4000-8000-000000000000"
SERVER, OTHER_SERVER = "00000000-0000-4000-8000-000000000000", "00000000-0000-4000-9000-000000000000"
CONNECTOR = {"host": "client", "ip": "192.0.2.1", "mountpoint": "/dev/vdb"}
LONG = "x" * 256
GIB = 1 << 30
_SETTLED = ("available", "in-use", "reserved", "error")


def volume_body(**fields):
    """Return the request for a volume of the one type that each deployment has."""
    return {"volume": {"size": 1, "volume_type": "__DEFAULT__"} | fields}


def settle(client, path):
    """Wait until a volume or snapshot has no work in progress, and return it."""
    response = client.wait(path, lambda response: next(iter(response.body.values()))["status"] in _SETTLED)
    return next(iter(response.body.values()))


def wait_until_gone(client, path):
    client.wait(path, lambda response: response.status == 404)


def create_volume(client, **fields):
    """Return the path of a new, available volume."""
    path = f"/volumes/{client.unrecorded.create('/volumes', volume_body(**fields))['id']}"
    settle(client.unrecorded, path)
    return path


def try_volume(client, **fields):
    """Request a volume. If that is accepted, also compare the finished volume, and return its path."""
    response = client.post("/volumes", volume_body(**fields))
    if response.status != 202:
        return None
    settle(client, path := f"/volumes/{response.body['volume']['id']}")
    return path


def create_snapshot(client, volume, **fields):
    """Return the path of a new, available snapshot."""
    created = client.unrecorded.create("/snapshots", {"snapshot": {"volume_id": get_id(volume)} | fields})
    settle(client.unrecorded, path := f"/snapshots/{created['id']}")
    return path


def create_type(run, name, specs=None, public=True):
    """Return the path of a new volume type."""
    fields = {"name": run.unique(name), "extra_specs": specs or {}, "os-volume-type-access:is_public": public}
    return f"/types/{run.admin.unrecorded.create('/types', {'volume_type': fields})['id']}"


def create_image(client, gib=1, data=None, **fields):
    """Return the id of a new qcow2 image, whose disk is empty."""
    images = client.on("image")
    image = images.create("/images", {"disk_format": "qcow2", "container_format": "bare"} | fields)["id"]
    data = build_empty_qcow2(gib * GIB) if data is None else data
    images.ok("PUT", f"/images/{image}/file", data, {"Content-Type": "application/octet-stream"})
    return image


def set_quotas(run, **limits):
    """Give the project limits of its own, because the defaults depend on the deployment."""
    body = {"quota_set": {"volumes": 50, "snapshots": 50} | limits}
    run.admin.unrecorded.ok("PUT", f"/os-quota-sets/{run.project}", body)


def act(client, path, action, body=None):
    return client.post(f"{path}/action", {action: body})


def reset(run, path, status):
    assert act(run.admin.unrecorded, path, "os-reset_status", {"status": status}).status == 202


def attach(client, volume, server=SERVER):
    """Attach a volume in the steps of the compute service, and return the attachment's path."""
    client = client.unrecorded.at("3.54")
    body = {"attachment": {"volume_uuid": get_id(volume), "instance_uuid": server}}
    path = f"/attachments/{client.create('/attachments', body)['id']}"
    client.ok("PUT", path, {"attachment": {"connector": CONNECTOR}})
    client.ok("POST", f"{path}/action", {"os-complete": None})
    return path


def get_id(path):
    return path.rpartition("/")[2]
