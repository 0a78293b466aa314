"""`nova-manage limits migrate_to_unified_limits` copies the quotas of a running cloud to its identity service."""

from kilonova.clients.rest import RestClient
from kilonova.cmd import nova_manage
from tests.support.cloud import SECRETS, cloud_fixture
from tests.support.resources import IDENTITY

cloud = cloud_fixture(scope="function", listen=True)


def test_quotas_become_unified_limits(cloud, tmp_path, capsys, monkeypatch):
    def migrate(*words):
        return nova_manage.run(["--config-file", str(file), "limits", "migrate_to_unified_limits", *words])

    def read(plural, key):
        rows = admin.get(f"/{plural}", service=IDENTITY)[plural]
        return {row["resource_name"]: row[key] for row in rows if not row["resource_name"].startswith("image")}

    admin, project, file = cloud.admin, cloud.demo.project, tmp_path / "nova.conf"
    file.write_text(
        f"[DEFAULT]\nstate_path = {cloud.directory}/databases\n[quota]\nram = 4096\n[keystone_authtoken]\n"
        f"auth_type = password\nauth_url = {cloud.cloud.base_url}/identity\nusername = admin\nproject_name = admin\n"
        f"password = {SECRETS.admin_password}\nuser_domain_id = default\nproject_domain_id = default\n"
    )
    admin.ok("PUT", "/os-quota-class-sets/default", {"quota_class_set": {"instances": 7}})
    admin.ok("PUT", f"/os-quota-sets/{project}", {"quota_set": {"cores": 33}})
    admin.ok("POST", "/flavors/42/os-extra_specs", {"extra_specs": {"resources:CUSTOM_GOLD": "1"}})
    assert migrate("--dry-run") == 3
    assert "Would create servers = 7" in capsys.readouterr().out
    assert read("registered_limits", "default_limit") == {}
    for _ in range(2):
        assert migrate("--project-id", project) == 3
        assert capsys.readouterr().out.endswith("no registered limit: class:CUSTOM_GOLD, class:DISK_GB\n")
    defaults = read("registered_limits", "default_limit")
    assert (defaults["servers"], defaults["class:MEMORY_MB"], len(defaults)) == (7, 4096, 11)
    assert read("limits", "resource_limit") == {"class:VCPU": 33, "class:PCPU": 33}
    (service,) = admin.get("/services?type=compute", service=IDENTITY)["services"]
    rest = [
        {"service_id": service["id"], "resource_name": name, "default_limit": 1}
        for name in ("class:CUSTOM_GOLD", "class:DISK_GB")
    ]
    admin.ok("POST", "/registered_limits", {"registered_limits": rest}, service=IDENTITY)
    assert migrate("--quiet") == 0
    monkeypatch.setattr(RestClient, "get", lambda *_: {"catalog": []})
    assert migrate() == 1
    assert "no service of the type compute" in capsys.readouterr().err
