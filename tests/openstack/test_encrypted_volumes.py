"""LUKS volumes on Ceph, with their keys in Barbican under its default policy."""

import subprocess

import pytest

from tests.openstack.access import control, failed, other_host, wait_long
from tests.openstack.barbican import (
    LIVE,
    Barbican,
    assert_libvirt_secrets,
    assert_not_leaked,
    await_failure,
    verbose,
    volume_type,
)
from tests.openstack.project import MICRO

pytestmark = pytest.mark.barbican
MARK = "only-the-guest-reads-this"


@pytest.fixture(scope="module")
def luks(module_project):
    with verbose(), volume_type(module_project, luks=True) as made:
        yield made


@pytest.fixture(autouse=True)
def _no_secret_is_left(project):
    yield
    project.clear()
    assert_libvirt_secrets()


def get_key(project, volume):
    return project.volume(volume)["encryption_key_id"]


def read_from_ceph(volume):
    command = f"rbd export --no-progress one/volume-{volume} - | head -c 8000000"
    return subprocess.run(command, shell=True, capture_output=True, check=True).stdout


def test_an_attached_volume_is_encrypted_and_keeps_its_data(project, luks):
    server, volume = project.boot(), project.new_volume(volume_type=luks)
    server.write(server.attach(volume), MARK)
    stored = read_from_ceph(volume)
    assert stored.startswith(b"LUKS")
    assert MARK.encode() not in stored
    assert_libvirt_secrets((server.host, server.id))
    (secret,) = (line.split()[0] for line in virsh(server, "secret-list").splitlines() if "kilonova" in line)
    with pytest.raises(AssertionError, match="secret is private"):
        virsh(server, "secret-get-value", secret)

    project.member.volume.post(f"/volumes/{volume}/action", {"os-extend": {"new_size": 2}})
    size = f"blockdev --getsize64 {server.disk_of(volume)}"
    wait_long(lambda: int(server.run(size)) == 2 * 2**30 - 2068480, explain=lambda: server.run(size))

    server.act("reboot", {"type": "HARD"}, user=project.admin)  # who cannot read the key
    assert server.booted().read(server.disk_of(volume)) == MARK
    assert int(server.run(size)) == 2 * 2**30 - 2068480
    assert_not_leaked(Barbican.of_member(project).read(get_key(project, volume)))

    server.detach(volume)
    assert_libvirt_secrets()
    assert server.read(server.attach(volume)) == MARK


def virsh(server, *words):
    return control("on", server.host, "virsh", *words)


def test_the_owner_resizes_and_shelves_a_server_that_boots_from_an_encrypted_volume(project, luks):
    fields = project.root_volume()
    fields["block_device_mapping_v2"][0] |= {"volume_type": luks}
    server = project.boot(**fields)
    server.write("/mark", MARK)
    source = server.host
    assert read_from_ceph(server.volumes[0]).startswith(b"LUKS")

    server.act("resize", {"flavorRef": MICRO}, then="VERIFY_RESIZE")
    assert server.host != source
    server.act("revertResize")
    assert_libvirt_secrets((source, server.id))
    server.act("resize", {"flavorRef": MICRO}, then="VERIFY_RESIZE")
    server.act("confirmResize")
    assert_libvirt_secrets((other_host(source), server.id))
    assert server.booted().read("/mark") == MARK

    server.act("shelve", then="SHELVED_OFFLOADED")
    assert_libvirt_secrets()
    server.act("unshelve")
    assert server.booted().read("/mark") == MARK
    assert_not_leaked(Barbican.of_member(project).read(get_key(project, server.volumes[0])))


def test_an_administrator_moves_a_server_only_if_the_key_is_shared(project, luks):
    server, volume = project.boot(), project.new_volume(volume_type=luks)
    server.write(server.attach(volume), MARK)
    source, boot_id = server.host, server.run("cat /proc/sys/kernel/random/boot_id")
    for request, value, action in (("os-migrateLive", LIVE, "live-migration"), ("migrate", None, "migrate")):
        project.admin.compute.post(f"{server.path}/action", {request: value})
        assert f"The key of volume {volume} cannot be read: the key manager denies" in await_failure(server, action)
        assert server.becomes("ACTIVE").run("cat /proc/sys/kernel/random/boot_id") == boot_id
        assert_libvirt_secrets((source, server.id))

    barbican = Barbican.of_member(project)
    barbican.share(get_key(project, volume), Barbican.of_service().user_id)
    server.act("os-migrateLive", LIVE, user=project.admin)
    assert (server.host, server.read(server.disk_of(volume))) == (other_host(source), MARK)
    assert_libvirt_secrets((server.host, server.id))

    with failed(project, server.host):
        virsh(server, "destroy", server.id)
        server.act("evacuate", {}, then="SHUTOFF", user=project.admin)
        server.act("os-start")
        assert (server.booted().host, server.read(server.disk_of(volume))) == (source, MARK)
    assert_libvirt_secrets((source, server.id))
    assert_not_leaked(barbican.read(get_key(project, volume)))


def test_a_missing_key_fails_the_build_and_the_attachment_with_its_reason(project, luks):
    volume = project.new_volume(volume_type=luks)
    key = get_key(project, volume)
    Barbican.of_member(project).delete(key)
    reason = f"The key of volume {volume} cannot be read: the key manager does not have secret {key}"
    device = {"source_type": "volume", "uuid": volume, "destination_type": "volume", "boot_index": -1}
    root = {"source_type": "image", "uuid": project.tiny, "destination_type": "local", "boot_index": 0}
    server = project.create(block_device_mapping_v2=[root, device])
    wait_long(lambda: server.show()["status"] == "ERROR", explain=server.show)
    assert reason in server.show()["fault"]["message"]
    server.delete()
    project.await_volume(volume, status="available")

    server = project.create().becomes("ACTIVE")
    project.member.compute.post(f"{server.path}/os-volume_attachments", {"volumeAttachment": {"volumeId": volume}})
    assert reason in await_failure(server, "attach_volume")
    project.await_volume(volume, status="available")
    assert server.becomes("ACTIVE").volumes == []


def test_an_attached_encrypted_volume_is_not_retyped(project, luks):
    server, volume = project.boot(), project.new_volume(volume_type=luks)
    server.write(server.attach(volume), MARK)
    retype = {"os-retype": {"new_type": "two", "migration_policy": "on-demand"}}
    project.admin.volume.post(f"/volumes/{volume}/action", retype)
    assert "cannot be swapped or retyped from or to a LUKS volume" in await_failure(server, "swap_volume")
    project.await_volume(volume, status="in-use")
    assert server.read(server.disk_of(volume)) == MARK
