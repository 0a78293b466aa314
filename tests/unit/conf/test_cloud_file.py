"""The format of cloud files, and the mistakes that show without a cloud."""

import pytest

from kilonova.conf import cloud_file
from kilonova.conf.cloud_file import CloudFileInvalid

ID = "0f6b2c1e-3d4a-4b5c-8d7e-9a0b1c2d3e4f"
FLAVOR = "flavors:\n- name: a\n  vcpus: 1\n  ram: 1\n  disk: 1\n"
SUBNET = "networks:\n- name: a\n  subnets:\n  - cidr: 10.0.0.0/24\n"


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("", "f: the file is empty"),
        ("- a", "f:1: the file must be a mapping"),
        ("zones: [a]\n\tx: 1", "f:2: this is not valid YAML: indent with spaces"),
        ("zones: [a]\n---\nzones: [b]", "f:2: this is not valid YAML"),
        ("zones: []\nflavours: []", "f:2: the key 'flavours' is unknown: did you mean flavors?"),
        ("zones: [a]\nzones: [b]", "f:2: the key 'zones' is already in line 1"),
        ("defaults:\u00a0no\n\nzones: []", "f:1: this is not valid YAML: it has the character U+00A0"),
        ("zones: a", "f:1: zones must be a list"),
        ("zones: [a, a]", "f:1: a zone is named twice"),
        ("zones: [!secret a]", "f:1: quote the value"),
        ("zones: [!!binary YQ==]", "f:1: quote the value"),
        ("region: !!python/object:a.b c", "f:1: quote the value of region"),
        ("!other region: a", "f:1: a key must be text"),
        ("networks:\n- name: a\n  is_default: true", "f:3: only an external network can be the default one"),
        ("defaults: maybe", "f:1: defaults must be true or false"),
        ("flavors:\n- name: a\n  ram: 1", "f:2: an item of flavors lacks vcpus"),
        (FLAVOR + "  swap: 2GB", "f:6: swap must be a whole number from 0 to"),
        (FLAVOR + "  extra_specs:\n    a: [1]", "f:7: extra_specs.a must be a single value"),
        (FLAVOR + "- {name: A, vcpus: 1, ram: 1, disk: 1}", "f:6: the flavor A is already declared in line 2"),
        ("images:\n- name: a\n  id: 12", "f:3: id must be a UUID"),
        ("images:\n- name: a\u00a0", "f:2: name is not valid: it has the character U+00A0"),
        ("images:\n- {name: a, disk_format: vhd}", "f:2: disk_format must be one of qcow2, raw"),
        (f"images:\n- {{name: a, id: {ID}}}\n- name: a", "f:3: the image a is already declared in line 2"),
        ("hosts:\n- {name: a, count: 2}\n- name: a-2", "f:3: the host a-2 is already declared in line 2"),
        ("hosts:\n- name: a:b", "f:2: name must be a host name"),
        ("zones: [a]\nhosts:\n- {name: h, zone: b}", "f:3: the zone b is not among the zones a"),
        ("networks:\n- name: a\n  subnets:\n  - cidr: 10.0.0.1/24", "f:4: cidr must be an address range"),
        ("networks:\n- name: a\n  subnets:\n  - cidr: 10.0.0.0", "f:4: cidr must be an address range"),
        ("networks:\n- name: a\n  gateway: public", "f:3: only a network that has subnets"),
        ("projects:\n- name: a\n  quotas: {compute: {cores: -2}}", "f:3: compute.cores must be a whole number from -1"),
        ("keypairs:\n- name: a\n- name: a", "f:3: the key pair a is already declared in line 2"),
        ("keypairs:\n- {name: a, type: x509}", "f:2: a key pair of the type x509 needs its certificate"),
        ("security_groups:\n- name: a\n- {name: a, project: demo}", "f:3: the security group a of demo is already"),
        ("routers:\n- name: a\n  enable_snat: no", "f:3: enable_snat is for a router with a gateway"),
        ("images:\n- {name: a, disk_format: raw, virtual_size: 9}", "f:2: virtual_size is for the format qcow2"),
        (SUBNET + "    gateway_ip: 10.0.0.1\n    no_gateway: yes", "f:6: a subnet cannot have both"),
        (SUBNET + "    ipv6_ra_mode: auto", "f:5: ipv6_ra_mode must be one of"),
        ("networks: &a [{<<: *a}]", "f:1: an alias is inside"),
        ("images: [&a {<<: *a}]", "f:1: an alias is inside"),
    ],
)
def test_a_mistake_is_reported_with_file_line_and_cause(text, said):
    with pytest.raises(CloudFileInvalid) as caught:
        cloud_file.parse("f", text)
    assert caught.value.text.startswith(said)


@pytest.mark.parametrize(
    ("text", "unit"),
    [
        *((f"flavors: [{key}: 4G]", "MiB") for key in ("ram", "swap")),
        *((f"flavors: [{key}: 4G]", "GiB") for key in ("disk", "ephemeral")),
        ("hosts: [ram: 4G]", "MiB"),
        ("hosts: [disk: 1 TB]", "GiB"),
        ("images: [min_ram: 0.5]", "MiB"),
        ("images: [min_disk: 4G]", "GiB"),
        ("images: [virtual_size: 4G]", "MiB"),
        ("networks: [mtu: 9k]", "bytes"),
        ("projects: [quotas: {compute: {ram: 4G}}]", "MiB"),
        *((f"projects: [quotas: {{volume: {{{key}: 4T}}}}]", "GiB") for key in ("gigabytes_ssd", "backup_gigabytes")),
        ("projects: [quotas: {compute: {cores: 4k}}]", None),
    ],
)
def test_a_wrong_number_is_reported_with_its_unit(text, unit):
    with pytest.raises(CloudFileInvalid, match=rf"to \d+, in {unit} and without the unit$" if unit else r"to \d+$"):
        cloud_file.parse("f", text)


def test_values_stay_as_written_and_can_be_shared():
    text = (
        "flavors:\n- &a {name: 22.10, id: 010, vcpus: 08, ram: 1, disk: 0, description: }\n- {<<: *a, name: no, id: 2}"
    )
    flavors = cloud_file.parse("f", text).declared.flavors
    assert [(one.name, one.id, one.vcpus) for one in flavors] == [("22.10", "010", 8), ("no", "2", 8)]


def test_hosts_without_a_zone_take_turns_beginning_with_empty_zones():
    file = cloud_file.parse("f", "zones: [a, b]\nhosts: [{name: x, zone: a}, {name: y, count: 3}]")
    assert file.assign_zones(file.hosts) == {"x": "a", "y-1": "b", "y-2": "a", "y-3": "b"}
    with pytest.raises(CloudFileInvalid, match="f:2: the file declares the hosts"):
        file.count_hosts(3, 4)
    with pytest.raises(CloudFileInvalid, match="f:1: the zone b has no host"):
        file.assign_zones(["x"])
