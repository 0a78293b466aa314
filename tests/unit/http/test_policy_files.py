"""Mistakes in policy files are reported with the file, the line and the cause."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from kilonova.api.scheduler import app as scheduler_app
from kilonova.api.scheduler import policy as scheduler_policy
from kilonova.conf.load import ConfigError, load
from kilonova.core.context import Context
from kilonova.http.policy import Policy, load_compute_rules
from kilonova.placement import app as placement_app
from kilonova.placement import policy as placement_policy

pytestmark = pytest.mark.slow(sample=3)
RULE = "os_compute_api:limits"


def build(tmp_path: Path, text: str | None, rules=None, option="policy_file = policy.yaml") -> Policy:
    if text is not None:
        (tmp_path / "policy.yaml").write_text(f"# Our rules\n{text}\n")
    (tmp_path / "nova.conf").write_text(f"[oslo_policy]\n{option}\n")
    return Policy(rules or load_compute_rules(), load([tmp_path / "nova.conf"], warn=False))


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (f"{RULE}: @", "quote a value"),
        (f"{RULE}: !", '"!" for nobody'),
        (f"{RULE}:", "must be a text"),
        (f"{RULE}: false", "must be a text"),
        (f"{RULE}: {{role: admin}}", "must be a text"),
        (f'\t"{RULE}": "@"', "not with a tab"),
        (f'"{RULE}": "role:admin\nother: x', "not valid YAML"),
        (f"- {RULE}", "lines of the form"),
    ],
)
def test_a_malformed_file_is_refused(tmp_path, text, cause):
    with pytest.raises(ConfigError, match=rf"^\S*policy\.yaml:2: .*{cause}"):
        build(tmp_path, text)


@pytest.mark.parametrize(
    ("text", "end"),
    [
        ('"os_compute_api:server:create": "!"', "has no effect (did you mean os_compute_api:servers:create?)."),
        ('"os_computer_api:limits": "!"', "has no effect (did you mean os_compute_api:limits?)."),
        (f'"{RULE}": "role: admin"', "has a syntax error, so it or a part of it allows nobody."),
        (f'"{RULE}": "role:admin or"', "has a syntax error, so it or a part of it allows nobody."),
        (f'"{RULE}": "rule:nobody"', "refers to the rule nobody, which is not defined."),
        (f'"{RULE}": "not (rol:guest)"', "checks rol, which callers do not have."),
    ],
)
def test_a_rule_that_cannot_do_what_it_says_is_a_warning(tmp_path, caplog, text, end):
    build(tmp_path, text)
    (message,) = [record.getMessage() for record in caplog.records if record.name.endswith("policy_files")]
    assert "policy.yaml:2: The rule " in message
    assert message.endswith(end)
    assert "Traceback" not in caplog.text


def test_services_can_share_a_file_with_all_their_rules_and_rules_of_the_operator(tmp_path, caplog):
    services = (
        load_compute_rules(),
        scheduler_policy.build_rules(scheduler_app.OPS),
        placement_policy.build_rules(placement_app.OPS),
    )
    rules = {rule.name: rule.default for service in services for rule in service}
    (tmp_path / "policy.yaml").write_text(json.dumps(rules | {"staff": [["role:staff"]], RULE: "rule:staff"}))
    for service in services:
        build(tmp_path, None, service)
    assert [record.msg for record in caplog.records if record.name.startswith("kilonova")] == []


def test_only_a_configured_file_must_exist(tmp_path):
    build(tmp_path, None, option="")
    with pytest.raises(ConfigError, match=r"policy_file names policy\.yaml, which does not exist"):
        build(tmp_path, None)


def test_files_in_policy_dirs_are_checked(tmp_path):
    (tmp_path / "policy.d").mkdir()
    (tmp_path / "policy.d/a.yaml").write_text(f"{RULE}: !\n")
    with pytest.raises(ConfigError, match=r"a\.yaml:1: "):
        build(tmp_path, None, option="")


@pytest.mark.parametrize("damage", [Path.unlink, lambda path: path.write_text(f"{RULE}: !\n")])
def test_a_file_that_breaks_later_keeps_its_rules_and_is_reported_once(tmp_path, caplog, damage):
    policy = build(tmp_path, f'"{RULE}": "!"')
    damage(tmp_path / "policy.yaml")
    policy.refresh()
    policy.refresh()
    assert not policy.allowed(RULE, Context(user_id="u", project_id="p", roles=["member"], overwrite=False))
    assert ["policy.yaml" in message for message in caplog.messages] == [True]
