"""All cases, in suites that each run in a project of their own."""

from functools import cache, partial

from kilonova.api.compute.operations import OPS
from tests.differential import notification_cases, other_examples, protocol_cases, scenario_cases, server_examples
from tests.differential.operation_cases import derive, get_name, is_in_nova

OPERATIONS = {get_name(op): op for op in OPS if "{_" not in op.path and is_in_nova(op)}
EXAMPLES = {
    "flavors": other_examples.FLAVORS,
    "keys-and-groups": other_examples.KEYS_AND_GROUPS,
    "hosts": other_examples.HOSTS,
    "quotas": other_examples.QUOTAS,
    "proxies": other_examples.PROXIES,
    "server-lists": server_examples.LISTS,
    "server-parts": server_examples.PARTS,
    "server-devices": server_examples.DEVICES,
    "create": server_examples.CREATE,
    "create-with-devices": server_examples.CREATE_WITH_DEVICES,
    "power-actions": server_examples.POWER_ACTIONS,
    "disk-actions": server_examples.DISK_ACTIONS,
    "moves": server_examples.MOVES,
}


def _derive_all(examples):
    return (case for example in examples for case in derive(OPERATIONS[example.operation], example))


RESPONSE_SUITES = {
    "protocol": protocol_cases.build_protocol_cases,
    "metadata": protocol_cases.build_metadata_cases,
    "aliases-and-removed": scenario_cases.build_alias_and_removed_cases,
    **{name: partial(_derive_all, examples) for name, examples in EXAMPLES.items()},
    "states": partial(scenario_cases.build_state_cases, scenario_cases.STATES),
    "sequences": scenario_cases.build_sequences,
    "workflows": scenario_cases.build_workflows,
}
SUITES = RESPONSE_SUITES | {"notifications": notification_cases.build_notification_cases}


UNRECORDABLE = "device_name of length 255"
"""Nova accepts such a server, cannot store its mapping, and then cannot delete it. Kilonova gives 400."""


@cache
def get_cases(suite):
    """Return the cases of a suite, without repetitions."""
    cases = {}
    for case in SUITES[suite]():
        if not case.label.endswith(UNRECORDABLE):
            cases.setdefault(case.key, case)
    return tuple(cases.values())
