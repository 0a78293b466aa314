"""provider.yaml: what it adds to resource providers, and how mistakes in it are reported."""

from __future__ import annotations

from pathlib import Path

import pytest

from kilonova.agent.provider_config import ProviderConfigInvalid, find_config, load_directory

FILE = """\
meta:
  schema_version: "1.0"
providers:
  - identification:
      uuid: $COMPUTE_NODE
    inventories:
      additional:
        - CUSTOM_LLC: &cache
            total: 22
            reserved: 2
        - CUSTOM_BANDWIDTH:
            <<: *cache
            total: 100
    traits:
      additional:
        - CUSTOM_FAST
  - identification: {name: two}
    traits: {additional: [CUSTOM_SLOW]}
"""


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_a_hosts_own_entry_replaces_that_for_every_host(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "provider.yaml").write_text(FILE, encoding=encoding, newline="\r\n")
    configs = load_directory(tmp_path)
    one, two = (find_config(configs, "uuid", name, is_host=True) for name in ("one", "two"))
    assert (one.traits, two.traits, two.inventory) == ({"CUSTOM_FAST"}, {"CUSTOM_SLOW"}, {})
    amounts = {name: (row["total"], row["reserved"], row["step_size"]) for name, row in one.inventory.items()}
    assert amounts == {"CUSTOM_LLC": (22, 2, 1), "CUSTOM_BANDWIDTH": (100, 2, 1)}
    assert find_config(configs, "uuid", "card", is_host=False) is None


@pytest.mark.parametrize(
    ("right", "wrong", "message"),
    [
        ('"1.0"', '"2.0"', "2: schema_version is 2.0"),
        ("  schema_version", "\tschema_version", "2: .*not with a tab"),
        ("providers:", "provider:", "3: the file has no 'provider' .did you mean providers"),
        ("$COMPUTE_NODE", "node-1", "5: 'node-1' is neither a UUID"),
        ("CUSTOM_LLC", "VCPU", "8: the resource class 'VCPU' is not CUSTOM_"),
        ("total: 22", "total: many", "9: total of CUSTOM_LLC must be an integer from 1"),
        ("total: 22", "total: 1", "8: reserved of CUSTOM_LLC is more than its total"),
        ("total: 22", "step_size: 2", "8: CUSTOM_LLC needs total"),
        ("reserved: 2", "total: 2", "10: total is there twice"),
        ("reserved: 2", "used: 2", "10: CUSTOM_LLC has no 'used'"),
        ("- CUSTOM_FAST", "CUSTOM_FAST", "16: traits.additional must be a list"),
        ("CUSTOM_FAST", "CUSTOM_fäst", "16: save the file as UTF-8"),
        ("{name: two}", "{uuid: $COMPUTE_NODE}", "17: .*yaml:4 has .COMPUTE_NODE already"),
        ("{name: two}", "{name: two, uuid: x}", "17: identification needs either uuid or name"),
    ],
)
def test_a_mistake_is_reported_with_file_line_and_cause(tmp_path: Path, right: str, wrong: str, message: str) -> None:
    (tmp_path / "provider.yaml").write_text(FILE.replace(right, wrong), encoding="latin-1")
    with pytest.raises(ProviderConfigInvalid, match=f"provider.yaml:{message}"):
        load_directory(tmp_path)


def test_what_has_no_effect_causes_a_warning(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    (tmp_path / "one.yaml").write_text(FILE + "    colour: blue\n")
    (tmp_path / "two.yml").write_text(FILE)
    load_directory(tmp_path)
    assert "one.yaml:19: colour has no effect" in caplog.text
    assert "two.yml is not read" in caplog.text


def test_a_no_break_space_is_named_unless_it_is_in_a_comment(tmp_path: Path) -> None:
    (tmp_path / "provider.yaml").write_text("# a\u00a0comment\n" + FILE.replace("  schema", "\u00a0 schema"))
    with pytest.raises(ProviderConfigInvalid, match=r"provider.yaml:3: .*U\+00A0 \(no-break space\)"):
        load_directory(tmp_path)
