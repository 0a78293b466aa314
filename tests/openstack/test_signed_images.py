"""Image signatures and trusted certificates, with the certificates in Barbican."""

import base64
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.serialization import Encoding

from tests.openstack import ceph
from tests.openstack.access import agents_with, wait_long
from tests.openstack.barbican import Barbican, await_failure, verbose

pytestmark = pytest.mark.barbican
DATA = bytes(1 << 20)


class Signer:
    """A key whose certificate is in Barbican."""

    def __init__(self, project, name, issuer=None, key=None, days=1):
        self.project, self.name = project, x509.Name.from_rfc4514_string(f"CN={name}")
        self.key, issuer, now = key or rsa.generate_private_key(65537, 2048), issuer or self, datetime.now(UTC)
        validity = now - timedelta(days=2), now + timedelta(days=days)
        certificate = (
            x509.CertificateBuilder(issuer.name, self.name, self.key.public_key(), 1, *validity)
            .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
            .add_extension(x509.KeyUsage(True, False, False, False, False, True, False, False, False), critical=True)
            .sign(issuer.key, hashes.SHA256())
        )
        self.id = Barbican.of_member(project).store("certificate", certificate.public_bytes(Encoding.PEM))

    def sign(self, data):
        scheme = padding.PSS(padding.MGF1(hashes.SHA256()), padding.PSS.MAX_LENGTH)
        return base64.b64encode(self.key.sign(data, scheme, hashes.SHA256())).decode()


def upload_signed(project, signer, store="files"):
    """Return a signed image. Its properties are set after the upload, so that Glance does not check them."""
    glance = project.member.image
    image = glance.post("/images", {"name": "signed", "container_format": "bare", "disk_format": "raw"})["id"]
    project.images.add(image)
    glance.upload(f"/images/{image}/file", DATA, **{"X-Image-Meta-Store": store})
    project.member.image.set_property(image, "img_signature", signer.sign(DATA))
    project.member.image.set_property(image, "img_signature_certificate_uuid", signer.id)
    project.member.image.set_property(image, "img_signature_hash_method", "SHA-256")
    project.member.image.set_property(image, "img_signature_key_type", "RSA-PSS")
    return image


def get_fault(project, image, *trusted, **fields):
    server = project.create(imageRef=image, **({"trusted_image_certificates": trusted} if trusted else {}), **fields)
    wait_long(lambda: server.show()["status"] != "BUILD", explain=server.show)
    fault = server.show().get("fault", {}).get("message")
    server.delete()
    return fault


def test_a_server_with_trusted_certificates_boots_only_what_they_have_signed(project):
    root, other = Signer(project, "root"), Signer(project, "other")
    signer = Signer(project, "signer", root)
    image = upload_signed(project, signer)
    assert get_fault(project, image, root.id) is None
    assert "Certificate chain building failed" in get_fault(project, image, other.id)
    assert "it lacks the property img_signature" in get_fault(project, project.tiny, root.id)
    expired = upload_signed(project, Signer(project, "expired", root, days=-1))
    assert "outside its valid date range" in get_fault(project, expired, root.id)

    second = Signer(project, "other", root, other.key)
    cycle = [Signer(project, "root", second, root.key).id, second.id]
    assert "Certificate chain building failed" in get_fault(project, image, *cycle)

    project.member.image.set_property(image, "img_signature", signer.sign(b"other data"))
    for _ in range(2):  # the first host has the image in its cache
        assert "the signature does not match the image's data" in get_fault(project, image, root.id)
    Barbican.of_member(project).delete(signer.id)
    assert f"the key manager does not have secret {signer.id}" in get_fault(project, image, root.id)


def test_a_host_that_verifies_all_images_refuses_unsigned_ones_and_unshelves(project):
    root = Signer(project, "root")
    signer = Signer(project, "signer", root)
    image, foreign = upload_signed(project, signer), upload_signed(project, Signer(project, "stranger"))
    options = "verify_glance_signatures = true\nenable_certificate_validation = true\n"
    with verbose(f"[DEFAULT]\nshutdown_timeout = 1\n[glance]\n{options}default_trusted_certificate_ids = {root.id}\n"):
        assert "it lacks the property img_signature" in get_fault(project, project.tiny)
        assert "Certificate chain building failed" in get_fault(project, foreign)
        server = project.create(imageRef=image).becomes("ACTIVE")
        assert server.show()["trusted_image_certificates"] == [root.id]
        server.act("rescue", {}, then="RESCUE")
        server.act("unrescue")
        project.member.compute.post(f"{server.path}/action", {"rescue": {"rescue_image_ref": project.tiny}})
        assert "it lacks the property img_signature" in await_failure(server, "rescue")
        server.becomes("ACTIVE").act("rebuild", {"imageRef": image})
        project.member.compute.post(f"{server.path}/action", {"rebuild": {"imageRef": foreign}})
        assert "Certificate chain building failed" in await_failure(server, "rebuild")
        assert server.show()["image"]["id"] == image
        project.member.compute.post(f"{server.path}/action", {"reboot": {"type": "HARD"}})
        wait_long(lambda: server.show()["status"] == "ACTIVE", explain=server.show)
        server.act("shelve", then="SHELVED_OFFLOADED")
        server.act("unshelve")


def test_an_image_that_is_cloned_in_ceph_is_verified_too(project):
    root = Signer(project, "root")
    signer = Signer(project, "signer", root)
    image, altered = (upload_signed(project, signer, store="ceph") for _ in range(2))
    project.member.image.set_property(altered, "img_signature", signer.sign(b"other data"))
    with agents_with(ceph.OPTIONS):
        server = project.create(imageRef=image, trusted_image_certificates=[root.id]).becomes("ACTIVE")
        assert ceph.describe(f"vms/{server.id}_disk")["parent"]["image"] == image
        server.delete()
        assert "the signature does not match the image's data" in get_fault(project, altered, root.id)
