"""The members of shared images."""

from tests.differential.services.glance.resources import DATA, LONG, MISSING, create_image, patch


def case_sharing(run):
    image = create_image(run.member, DATA)
    path, member = f"{image}/members", f"{image}/members/{run.other_project}"
    run.other.get(path)
    for body in ({}, {"member": ""}, {"member": None}, {"member": LONG}, [], {"member": "unknown", "other": 1}):
        run.member.post(path, body)
    for client in (run.reader, run.other, run.member, run.member):
        client.post(path, {"member": run.other_project})
    run.other.post(path, {"member": "third"})
    for client in (run.member, run.reader, run.other, run.admin):
        for shown in (path, member, f"{path}/unknown", f"{path}/missing"):
            client.get(shown)
    for status in ("pending", "accepted", "rejected"):
        run.other.put(member, {"status": status})
        run.other.get(f"{image}/file")
        for query in ("", "&member_status=pending", "&member_status=all&visibility=shared"):
            run.other.get(f"/images?owner={run.project}{query}")
    for client in (run.other, run.reader, run.member, run.member):
        client.delete(member)
    run.other.get(image)
    run.member.post(path, {"member": run.other_project})


def case_status_and_visibility(run):
    image = create_image(run.member)
    path, member = f"{image}/members", f"{image}/members/{run.other_project}"
    for project in (run.other_project, "third"):
        run.member.post(path, {"member": project})
    for body in ({}, {"status": "x"}, {"status": None}, {"status": "accepted", "member": "x"}):
        run.other.put(member, body)
    for client in (run.member, run.other, run.admin):
        for target in (member, f"{path}/third", f"{path}/missing"):
            client.put(target, {"status": "accepted"})
    for visibility in ("private", "community", "shared"):
        patch(run.member, image, "replace", "/visibility", visibility)
        for client in (run.member, run.other):
            client.get(path)
            client.get(member)
        run.other.put(member, {"status": "rejected"})
        run.member.post(path, {"member": "fourth"})
        run.member.delete(f"{path}/third")
    run.member.get(f"/images/{MISSING}/members")
    run.member.post(f"/images/{MISSING}/members", {"member": "x"})
