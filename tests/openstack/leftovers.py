"""Finds leaked and missing resources by comparing the services and hosts with a project's servers."""

import json
import re
from collections import Counter

from tests.openstack.access import ADDRESSES, ETC, HOSTS, control, output, wait_long

UUID = r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
INVENTORY = (
    "virsh list --all --uuid | sed 's/^/domain /'; ls /var/lib/kilonova-compute/instances | sed 's/^/directory /';"
    "ls /sys/class/net | sed 's/^/tap /'; "
    "ovs-vsctl --bare --columns=name list Port | sed 's/^qvo/tap/; s/^/switch-port /'"
)


def assert_no_leftovers(project):
    """Wait until nothing is left over or missing: the services finish some work in the background."""
    wait_long(lambda: not differences(project), explain=lambda: "\n" + "\n".join(differences(project)))


def differences(project):
    """Return a line for each thing that is left over or missing."""
    servers = project.admin.compute.get(f"/servers/detail?all_tenants=1&project_id={project.id}")["servers"]
    ports = project.admin.network.get(f"/ports?project_id={project.id}")["ports"]
    ports = [port for port in ports if not port["device_owner"].startswith("network:")]
    needed, found = _needed(project, servers, ports), set(_found(project, ports))
    if project.shares:
        needed.update(_needed_for_shares(project, servers))
        found.update(_in_manila(project), _mounts())
    if (ETC / "ceph/ceph.conf").exists():
        found.update(_in_ceph())
        if "vms" in output("ceph", "osd", "pool", "ls").split():
            found.update(_in_disk_pools(project))
    if project.profiles:
        needed.update(_needed_for_accelerators(project, servers))
        found.update(_in_cyborg(project))
    return sorted(
        [f"left over: {thing}" for thing in found - needed] + [f"missing: {thing}" for thing in needed - found]
    )


def _tap(port):
    return f"tap{port['id'][:11]}"


def _needed(project, servers, ports):
    needed = {f"port {port}" for port in project.ports} | {f"image {image} active" for image in project.images}
    attached = set()
    for server in servers:
        name, host = server["id"], server["OS-EXT-SRV-ATTR:host"] or None
        if host:
            needed |= {f"domain {name} on {host}", f"directory {name} on {host}", f"allocation {name} on {host}"}
        elif server["image"] and server["status"] != "ERROR":
            needed.add(f"image of shelved {name} active")
        addresses = {row["OS-EXT-IPS-MAC:mac_addr"] for rows in server["addresses"].values() for row in rows}
        for port in (port for port in ports if port["mac_address"] in addresses):
            needed |= {f"port {port['id']}", f"port {port['id']} of {name}"}
            if host:
                needed.add(f"binding {port['id']} on {host} ACTIVE")
            if host and port["binding:vnic_type"] == "normal":
                needed |= {f"{kind} {_tap(port)} on {host}" for kind in ("tap", "switch-port")}
        for volume in server["os-extended-volumes:volumes_attached"]:
            attached.add(volume["id"])
            needed.add(f"attachment {volume['id']} to {name} on {host} #1")
            needed.add(f"volume {volume['id']} {'in-use' if host else 'reserved'}")
    return needed | {f"volume {volume} available" for volume in project.volumes - attached}


def _needed_for_shares(project, servers):
    rules = set()
    for server in servers:
        host = server["OS-EXT-SRV-ATTR:host"]
        for row in project.member.compute.get(f"/servers/{server['id']}/shares")["shares"]:
            share = row["share_id"]
            nfs = project.member.share.get(f"/shares/{share}")["share"]["share_proto"] == "NFS"
            rules.add((share, ADDRESSES[host] if nfs else f"kilonova-{server['id']}"))
            if server["OS-EXT-STS:power_state"] == 1:
                yield f"mount of {share} on {host}"
    yield from (f"rule of {share} for {client} active" for share, client in rules)
    for kind in ("access_rule show", "access_rule delete", "share delete"):
        yield from (f"lock {kind} #{number}" for number in range(len(rules)))


def _needed_for_accelerators(project, servers):
    things = []
    for server in servers:
        name, host = server["id"], server["OS-EXT-SRV-ATTR:host"]
        amount = project.profiles.get(server["flavor"]["extra_specs"].get("accel:device_profile"))
        if host and amount:
            yield f"allocation {name} on {host}_FakeDevice"
            things += [f"ARQ of {name} in {project.id} on {host} Bound", f"device of {host}_FakeDevice"] * amount
    yield from _numbered(things)


def _numbered(things):
    return [f"{thing} #{number}" for thing, count in Counter(things).items() for number in range(count)]


def _in_manila(project):
    manila = project.admin.share
    for share in project.shares:
        for rule in manila.send("GET", f"/share-access-rules?share_id={share}").json().get("access_list", ()):
            yield f"rule of {share} for {rule['access_to']} {rule['state']}"
    locks = manila.get("/resource-locks?all_projects=true")["resource_locks"]
    yield from _numbered(f"lock {lock['resource_type']} {lock['resource_action']}" for lock in locks)


def _mounts():
    for host in HOSTS:
        for share in re.findall(f"/({UUID})/data ", control("on", host, "cat", "/proc/self/mountinfo")):
            yield f"mount of {share} on {host}"


def _in_cyborg(project):
    """The ARQs of all projects, because unbound ones belong to the service user, and the devices that are in use."""
    arqs = project.admin.accelerator.get("/accelerator_requests")["arqs"]
    yield from _numbered("ARQ of {instance_uuid} in {project_id} on {hostname} {state}".format_map(arq) for arq in arqs)
    query = "SELECT name FROM attach_handles h JOIN deployables d ON d.id = deployable_id WHERE in_use"
    yield from _numbered(f"device of {name}" for name in control("sql", "-N", "cyborg", "-e", query).split())


def _found(project, ports):
    yield from _in_neutron(project, ports)
    yield from _in_cinder(project)
    yield from _in_placement(project)
    for host in project.hosts:
        yield from _on_host(project, host)
    for image in project.admin.image.get(f"/images?owner={project.id}")["images"]:
        shelved = image["name"].endswith("-shelved") and f"of shelved {image.get('instance_uuid')}"
        yield f"image {shelved or image['id']} {image['status']}"


def _in_neutron(project, ports):
    for port in ports:
        yield f"port {port['id']}"
        if port["device_id"]:
            yield f"port {port['id']} of {port['device_id']}"
        if "migrating_to" in port["binding:profile"]:
            yield f"migrating_to of port {port['id']}"
    # The API shows inactive bindings only to services.
    query = "SELECT port_id, host, b.status FROM ml2_port_bindings b JOIN ports p ON p.id = port_id WHERE host != ''"
    for row in control("sql", "-N", "neutron", "-e", f"{query} AND project_id = '{project.id}'").splitlines():
        port, host, status = row.split("\t")
        if port in {known["id"] for known in ports}:
            yield f"binding {port} on {host} {status}"


def _in_cinder(project):
    for volume in project.member.volume.get("/volumes/detail")["volumes"]:
        yield f"volume {volume['id']} {volume['status']}"
    query = (
        "SELECT volume_id, instance_uuid, IFNULL(NULLIF(attached_host, ''), 'None'), COUNT(*) FROM volume_attachment a"
        f" JOIN volumes v ON v.id = volume_id WHERE NOT a.deleted AND project_id = '{project.id}' GROUP BY 1, 2, 3"
    )
    for row in control("sql", "-N", "cinder", "-e", query).splitlines():
        yield "attachment {} to {} on {} #{}".format(*row.split("\t"))


def _in_ceph():
    """Images of any project that have no volume. A retyped volume keeps the name of the one it was copied to."""
    images = {(pool, name) for pool in ("one", "two") for name in output("rbd", "ls", pool).split()}
    query = (
        "SELECT SUBSTRING_INDEX(host, '#', -1), CONCAT('volume-', IFNULL(_name_id, id)) FROM volumes WHERE NOT deleted"
    )
    volumes = {tuple(row.split("\t")) for row in control("sql", "-N", "cinder", "-e", query).splitlines()}
    yield from (f"Ceph image {pool}/{name}" for pool, name in images - volumes)


def _in_disk_pools(project):
    """Disks of servers that have no host, their snapshots, and RBD images that Glance does not have."""
    listed = project.admin.compute.get("/servers/detail?all_tenants=1")["servers"]
    statuses = {server["id"]: server["status"] for server in listed if server["OS-EXT-SRV-ATTR:host"]}
    for row in json.loads(output("rbd", "ls", "--long", "--format=json", "vms")):
        status, extra = (
            statuses.get(row["image"][:36]),
            row.get("snapshot") or row["image"].endswith((".part", ".rescue")),
        )
        if status is None or (extra and status not in ("VERIFY_RESIZE", "RESCUE")):
            yield f"Ceph image vms/{row['image']} {row.get('snapshot', '')}"
    for name in output("rados", "--pool=vms", "ls").split():
        if name.endswith("_kilonova") and name[:36] not in statuses:
            yield f"Ceph object vms/{name}"
    known = {image["id"] for image in project.admin.image.get("/images?limit=1000")["images"]}
    yield from (f"Ceph image images/{name}" for name in set(output("rbd", "ls", "images").split()) - known)


def _in_placement(project):
    placement = project.admin.placement
    for provider in placement.get("/resource_providers")["resource_providers"]:
        for consumer in placement.get(f"/resource_providers/{provider['uuid']}/allocations")["allocations"]:
            if placement.get(f"/allocations/{consumer}").get("project_id") == project.id:
                yield f"allocation {consumer} on {provider['name']}"


def _on_host(project, host):
    """Yield a host's resources of the project's servers, including deleted servers.

    Also yields taps that no other project or network owns.
    """
    lines = control("on", host, "sh", "-c", INVENTORY).splitlines()
    query = f"/servers?all_tenants=1&project_id={project.id}&changes-since=2000-01-01T00:00:00Z"
    servers = {server["id"] for server in project.admin.compute.get(query)["servers"]}
    query = (
        "SELECT LEFT(id, 11) FROM ports WHERE project_id != '{0}' OR device_owner = 'network:dhcp'"
        " UNION SELECT LEFT(id, 10) FROM networks"
    )
    foreign = set(control("sql", "-N", "neutron", "-e", query.format(project.id)).split())
    for line in lines:
        tap = re.fullmatch(r"\S+ tap([-0-9a-f]{11})", line)
        if servers.intersection(re.findall(UUID, line)) or (tap and not {tap[1], tap[1][:10]} & foreign):
            yield f"{line} on {host}"
