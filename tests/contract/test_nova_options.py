"""Every option of Nova 34 is in one class, and the applied ones accept what Nova accepts."""

from __future__ import annotations

import json

import pytest

from kilonova.conf.applications import COMPUTE, DECLARED
from kilonova.conf.load import load
from kilonova.conf.nova_options import DEPRECATED_NAMES, FACTS, GENERATED, add_deprecated_names, build_option
from kilonova.conf.option_classes import HARMLESS, LIBRARIES, find_entry
from kilonova.conf.unsupported_options import HYPERVISOR, KEYS, LIBVIRT, PROCESSES, STOPPING, WARNING
from tools.nova_options import describe

PARTLY_APPLIED = {
    "DEFAULT.cert",
    "DEFAULT.compute_driver",
    "glance.api_servers",
    "libvirt.images_type",
    "libvirt.virt_type",
}

# Facts of applied options that differ from Nova's, and why. This list may only shrink.
DIFFERENCES = {
    "DEFAULT.state_path": ({"default"}, "Nova's is the directory of its code"),
    "DEFAULT.transport_url": ({"default"}, "there is no broker by default"),
    "DEFAULT.rpc_response_timeout": ({"min"}, "no call could succeed"),
    "DEFAULT.instance_usage_audit_period": ({"regex"}, "AuditPeriod parses it, and checks the number too"),
    "cinder.catalog_info": ({"regex"}, "the name of the service may have a hyphen too"),
    "oslo_middleware.max_request_body_size": ({"min"}, "no request could succeed"),
    **{
        f"cors.{name}": ({"default"}, "Nova sets them in code")
        for name in ("expose_headers", "allow_methods", "allow_headers")
    },
    **{
        f"{group}.{name}": ({"min"}, "a pool needs connections")
        for group in ("api_database", "database")
        for name in ("max_pool_size", "max_overflow")
    },
}


def test_every_option_is_in_exactly_one_class():
    def count(key):
        unsupported = key in KEYS and key not in PARTLY_APPLIED
        return sum((key in DECLARED, unsupported, *(bool(find_entry(table, key)) for table in (HARMLESS, LIBRARIES))))

    assert len(GENERATED) > 1100
    assert {key: count(key) for key in FACTS if count(key) != 1} == {}


def test_unsupported_options_exist_and_concern_real_processes():
    assert FACTS.keys() >= KEYS
    assert {name for row in (*STOPPING, *WARNING) for name in row.processes} <= {*PROCESSES, LIBVIRT, HYPERVISOR}
    assert [row.key for row in (*STOPPING, *WARNING) if row.accepts and not row.accepted] == []


def test_no_option_that_nova_reads_is_said_to_be_removed():
    reason = "Nova 34 does not read it either"
    assert [key for key in (*GENERATED, *DEPRECATED_NAMES) if find_entry(HARMLESS, key) == reason] == []


def test_applied_options_have_the_types_defaults_syntax_and_old_names_of_nova():
    found = {}
    for group, options in COMPUTE.items():
        for option in add_deprecated_names(group, options):
            if theirs := GENERATED.get(key := f"{group}.{option.dest}"):
                ours = json.loads(json.dumps(describe(group, option)))
                if differing := {fact for fact in {*ours, *theirs} if ours.get(fact) != theirs.get(fact)}:
                    found[key] = differing
    assert found == {key: facts for key, (facts, _) in DIFFERENCES.items()}


def test_other_options_are_parsed_with_the_type_of_nova():
    assert [key for key, facts in FACTS.items() if type(build_option(key).type).__name__ != facts["type"]] == []


@pytest.mark.parametrize(
    ("text", "key", "value"),
    [
        ("[DEFAULT]\nquota_cores = 3", "quota.cores", 3),
        ("[DEFAULT]\nvnc_enabled = no", "vnc.enabled", False),
        ("[libvirt]\ncpu_model = Nehalem", "libvirt.cpu_models", ["Nehalem"]),
        ("[pci]\npassthrough_whitelist = {}", "pci.device_spec", ["{}"]),
    ],
)
def test_a_deprecated_name_sets_the_option(tmp_path, text, key, value):
    (tmp_path / "nova.conf").write_text(text)
    group, name = key.split(".")
    assert load([tmp_path / "nova.conf"])[group][name] == value
