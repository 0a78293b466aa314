"""Debian 12 with the real cloud-init, from the image that `make openstack-cloud-init` builds."""

from base64 import b64encode

import pytest

from tests.openstack.access import wait_long
from tests.openstack.debian import debian_image

pytestmark = pytest.mark.debian_image
USER_DATA = "#cloud-config\nwrite_files:\n- {path: /written, content: grüße}\nruncmd:\n- hostname > /ran\n"


@pytest.fixture(scope="module")
def debian(module_project):
    with debian_image(module_project.admin.image, "debian-image") as image:
        yield image


@pytest.mark.parametrize("source", ["OpenStack", "ConfigDrive"])
def test_cloud_init_gets_key_host_name_network_and_user_data(project, debian, source):
    """With a config drive, the subnet has no DHCP, so that only `network_data.json` can configure the interface."""
    neutron = project.member.network
    (subnet,) = neutron.get(f"/subnets?network_id={project.network}")["subnets"]
    neutron.put(f"/subnets/{subnet['id']}", {"subnet": {"enable_dhcp": source == "OpenStack"}})
    server = project.create(
        name="Web Server",
        imageRef=debian,
        flavorRef=project.new_flavor(ram=512, disk=2),
        user_data=b64encode(USER_DATA.encode()).decode(),
        config_drive=source == "ConfigDrive",
    ).becomes("ACTIVE")
    wait_long(lambda: " finished at " in server.console(), seconds=900, explain=server.console)
    assert f"Datasource DataSource{source}" in server.console()

    (port,) = neutron.get(f"/ports?device_id={server.id}")["ports"]
    files = "cat /ran /written; echo; cat /var/lib/cloud/data/instance-id"
    facts = server.run(f"{files}; ip -o address; ip link; ip route", "debian")
    assert facts.splitlines()[:3] == ["web-server", "grüße", server.id]
    assert f"inet {port['fixed_ips'][0]['ip_address']}/24" in facts
    assert f"default via {subnet['gateway_ip']} " in facts
    assert f"mtu {neutron.get(f'/networks/{project.network}')['network']['mtu']} " in facts
