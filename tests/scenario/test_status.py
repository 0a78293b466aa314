"""`kilonova status` and `kilonova host status` name what is wrong with a cloud."""

import json

from tests.scenario.lab_helpers import add_fault, command, start_listening_cloud


def test_down_and_drained_hosts_and_faults_are_named(tmp_path, capsys):
    with start_listening_cloud(tmp_path) as cloud:

        def printed(*words):
            capsys.readouterr()
            assert command(cloud, *words) == 0
            return capsys.readouterr().out

        assert printed("status").endswith("problems     none\n")
        printed("host", "drain", "sim-0001")
        fault = add_fault(cloud, "agent-silent", host="sim-0002")
        lines = printed("status").splitlines()
        assert lines[-3:-1] == ["down         sim-0002", "disabled     sim-0001 (drained)"]
        assert lines[-1].startswith(f"fault {fault} ")
        assert json.loads(printed("status", "-f", "json"))["problems"]["down_hosts"] == ["sim-0002"]
        assert [tuple(row.values()) for row in json.loads(printed("host", "status", "-f", "json"))] == [
            ("sim-0001", "nova", "up", "disabled", "drained", "drain: done"),
            ("sim-0002", "nova", "down", "enabled", None, None),
        ]
        (tmp_path / "clouds.yaml").unlink()
        assert "problems     unknown: " in printed("status")
