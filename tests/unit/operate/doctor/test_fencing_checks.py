"""`kilonova doctor` lists a host's fence devices. tests/openstack runs its checks with real ones."""

from kilonova.clients.fencing import FileFencing
from kilonova.operate.doctor import fencing


def test_a_device_whose_program_is_not_found_is_listed_without_its_words(tmp_path):
    file = tmp_path / "fencing.yaml"
    file.write_text("hosts: [{name: a, fence: [{command: [sh]}, {command: ['power-off --password secret']}]}]")
    assert fencing._list_devices(FileFencing(path=str(file)), "a", []) == "sh, (not found)"
