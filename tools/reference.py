"""Generates docs/reference/ from the code: operations, versions, states, configuration, policies, calls, metrics.

    python -m tools.reference

A test fails when a generated page is out of date.
"""

from __future__ import annotations

import importlib
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

import msgspec

from kilonova.api.scheduler import app as scheduler_api
from kilonova.api.scheduler import policy as scheduler_policy
from kilonova.bus import calls
from kilonova.compute.servers.actions import ACTIONS, ANY, NONE, Action
from kilonova.core import image_properties, states
from kilonova.core.aliases import ALIASES, MOVED_MODULES
from kilonova.core.metrics import Metric
from kilonova.core.public_api import AREAS
from kilonova.http.operation import AnyOp
from kilonova.http.policy import RELOAD_SECONDS, Rule, load_compute_rules
from kilonova.http.versions import ALWAYS, Since, Versions, format_version
from kilonova.lab.faults.kinds import KINDS, Parameter
from kilonova.placement.app import OPS
from kilonova.placement.policy import build_rules as placement_rules
from kilonova.virt.libvirt import support_matrix
from kilonova.virt.libvirt.domain_xml import properties
from kilonova.wiring.metrics import TABLES
from kilonova.workflows.catalogue import WORKFLOWS
from kilonova.workflows.engine.state_machine import flatten
from kilonova.workflows.engine.step import DECLARATIONS, NOTHING, Step
from tools.command_reference import render_commands
from tools.interfaces.describe import public_names
from tools.markdown_tables import Row, render_table
from tools.option_reference import render_configuration, render_nova_options

FOLDER = Path(__file__).parents[1] / "docs/reference"
NOTICE = "<!-- Generated from the code by `make docs`. Changes made here are lost. -->"

SERVICES = (
    ("Compute", "/compute/v2.1", "kilonova.api.compute.operations"),
    ("Placement", "/placement", "kilonova.placement.app"),
    ("Scheduler", "/scheduler", "kilonova.api.scheduler.app"),
    ("Lab", "/lab", "kilonova.lab.app"),
    ("Identity (embedded)", "/identity", "kilonova.embedded.identity.app"),
    ("Images (embedded)", "/image", "kilonova.embedded.images.app"),
    ("Network (embedded)", "/networking", "kilonova.embedded.network.app"),
    ("Load balancers (embedded)", "/load-balancer", "kilonova.embedded.network.load_balancer.app"),
    ("Volumes (embedded)", "/volume", "kilonova.embedded.volumes.app"),
)
"""Title, URL prefix, and the module that lists the served operations in OPS and the unsupported ones in NOT_SERVED."""


def render_pages() -> dict[str, str]:
    """Render all reference pages, and return their text by file name."""
    renderers: dict[str, Callable[[], Iterator[str]]] = {
        "operations.md": render_operations,
        "microversions.md": render_microversions,
        "states.md": render_states,
        "workflows.md": render_workflows,
        "configuration.md": render_configuration,
        "nova-options.md": render_nova_options,
        "policies.md": render_policies,
        "calls.md": render_calls,
        "metrics.md": render_metrics,
        "faults.md": render_faults,
        "guest-hardware.md": render_guest_hardware,
        "python-api.md": render_python_api,
        "cli.md": render_commands,
    }
    return {name: "\n".join((NOTICE, "", *render())).rstrip() + "\n" for name, render in renderers.items()}


def main() -> None:
    """Write all reference pages to docs/reference/."""
    FOLDER.mkdir(parents=True, exist_ok=True)
    for name, text in render_pages().items():
        (FOLDER / name).write_text(text, encoding="utf-8")


# -- operations ------------------------------------------------------------------------------------------------------


def render_operations() -> Iterator[str]:
    """Yield the lines of operations.md: the supported and unsupported operations of each service."""
    yield "# Operations"
    yield ""
    yield "The operations of each API. Versions: the microversions that have the operation; empty for all. Errors: in"
    yield (
        "addition to 400, 401, 403, 404, 406, 413, 415 and 501, which every "
        "operation may return. Rule: its policy rule."
    )
    for title, prefix, module in SERVICES:
        rows = sorted(rows_of(module), key=lambda op: (op.path, op.action or "", _METHODS.index(op.method)))
        yield from ("", f"## {title}", "", f"Under `{prefix}`; {len(rows)} operations.", "")
        yield from render_table(("Operation", "Versions", "Success", "Errors", "Rule"), map(_format_operation, rows))
        left_out = list_not_served(module)
        yield from ("", "Not implemented:", "", *(f"- `{what}`: {why}." for what, why in left_out)) if left_out else ()


_METHODS = ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE")


def rows_of(module: str) -> list[AnyOp]:
    """Return the operations of a service, without aliases that have an empty path or a project id in the path."""
    return [op for op in importlib.import_module(module).OPS if op.path and "{_project}" not in op.path]


def list_not_served(module: str) -> list[tuple[str, str]]:
    """Return the paths and actions that a service does not support, each with the reason."""
    loaded = importlib.import_module(module)
    rows = (*getattr(loaded, "NOT_SERVED", ()), *getattr(loaded, "NOT_SERVED_ACTIONS", ()))
    return [(row.path, f"{row.why}; its list is empty" if row.key else row.why) for row in rows]


def _format_operation(op: AnyOp) -> Row:
    return (
        *_format_name_and_versions(op),
        format_versioned(op.ok, str),
        format_versioned(op.errors, lambda errors: ", ".join(map(str, errors))),
        _format_rule(op),
    )


def _format_rule(op: AnyOp) -> str:
    if op.policy:
        return f"`{op.policy}`"
    if op.also:
        return f"depending on the request: {', '.join(f'`{rule}`' for rule in op.also)}"
    return "" if op.auth else "open to everybody"


def _format_name_and_versions(op: AnyOp) -> tuple[str, str]:
    action = f" `{op.action}`" if op.action else ""
    return f"`{op.method} {op.path}`{action}", "" if op.range == ALWAYS else str(op.range)


def format_versioned(value: Any, text: Callable[[Any], str]) -> str:
    """Format a value that may depend on the microversion, like `200; from 2.45 202`."""
    if not isinstance(value, Since):
        return text(value)
    return "; ".join(
        (text(value.default), *(f"from {format_version(version)} {text(new)}" for version, new in value.changes))
    )


# -- versions --------------------------------------------------------------------------------------------------------

VERSIONED = (
    ("Compute", "kilonova.api.compute.versions"),
    ("Placement", "kilonova.placement.versions"),
    ("Scheduler", "kilonova.api.scheduler.versions"),
    ("Volumes (embedded)", "kilonova.embedded.volumes.app"),
)
"""Title, and the module that has the service's versions in VERSIONS."""


def render_microversions() -> Iterator[str]:
    """Yield the lines of microversions.md: the microversions of each service."""
    yield "# Microversions"
    yield ""
    yield "A request chooses one with the header `OpenStack-API-Version: <service> <version>`; `latest` is the newest."
    for title, module in VERSIONED:
        versions: Versions = importlib.import_module(module).VERSIONS
        yield from ("", f"## {title}, {format_version(versions.minimum)}–{format_version(versions.maximum)}", "")
        yield f"The service's name in the header is `{versions.service}`."
        yield ""
        yield from render_table(("Version", "Change"), versions.lines.items())


# -- states ----------------------------------------------------------------------------------------------------------


def render_states() -> Iterator[str]:
    """Yield the lines of states.md: server statuses, and the actions allowed in each state."""
    yield "# States of a server"
    yield ""
    yield "## Status"
    yield ""
    yield "The status that the API shows for each vm_state, and for the task_states that change it."
    yield ""
    yield from render_table(
        ("vm_state", "Status", "With a task_state"),
        (
            (f"`{name}`", status, "; ".join(f"{shown}: {', '.join(tasks)}" for shown, tasks in invert(more).items()))
            for name, (status, more) in states.STATUS.items()
        ),
    )
    names = list(states.STATUS)
    yield from ("", "## Actions", "", "● allowed in that vm_state.", "")
    allowed = {row.name: names if row.vm_states == ANY else row.vm_states for row in ACTIONS}
    yield from render_table(
        ("Action", *names),
        ((f"`{action}`", *("●" if name in places else "" for name in names)) for action, places in allowed.items()),
    )
    yield from ("", "## Preconditions and effects of actions", "")
    head = ("Action", "task_state before", "Also asked", "task_state set", "Then", "Instance action", "Notification")
    yield from render_table(head, map(_format_action, ACTIONS))


def _format_action(row: Action) -> Row:
    conditions = {
        "has been active once": row.launched,
        "not locked": row.lock,
        "on a host": row.host,
        "host is up": row.host_up,
        **{f"not with {feature.name}": True for feature in row.refuses},
    }
    words = {ANY: "any", NONE: "none"}
    before = words[row.tasks] if isinstance(row.tasks, str) else ", ".join(("none", *row.tasks))
    before += f", but {' or '.join(row.not_tasks)}" if row.not_tasks else ""
    then = f"workflow `{row.workflow}`" if row.workflow else ""
    also = ", ".join(text for text, applies in conditions.items() if applies)
    task, notification = (f"`{name}`" if name else "" for name in (row.task_state, row.notification))
    return f"`{row.name}`", before, also, task, then, f"`{row.action}`", notification


def invert(mapping: dict[str, str]) -> dict[str, list[str]]:
    """Invert a mapping: return the list of keys for each value."""
    keys: dict[str, list[str]] = {}
    for key, value in mapping.items():
        keys.setdefault(value, []).append(key)
    return keys


# -- workflows -------------------------------------------------------------------------------------------------------


def render_workflows() -> Iterator[str]:
    """Yield the lines of workflows.md: each workflow with its steps and their reasons."""
    yield "# Workflows"
    yield ""
    yield "Steps run in this order. After a failure the started steps that have an undo are undone in reverse"
    yield "order. [How workflows work](../contributing/architecture.md#workflows)."
    for declaration, workflow in sorted(zip(DECLARATIONS, WORKFLOWS, strict=True), key=lambda pair: pair[1].name):
        orders = [f"`{row.name}`" for row in ACTIONS if row.workflow == workflow.name]
        yield from ("", f"## {workflow.name}", "", " ".join((declaration.__doc__ or "").split()))
        if orders:
            yield from ("", f"Actions: {', '.join(orders)}.")
        yield ""
        head = ("Step", "Undone", "task_state", "Why")
        yield from render_table(head, (_format_step(step) for step in flatten(workflow).steps))


def _format_step(step: Step[Any, Any]) -> Row:
    undo = "" if step.undo is NOTHING else "yes"
    return f"`{step.name}`", undo, f"`{step.task_state}`" if step.task_state else "", step.why


# -- policies, calls -------------------------------------------------------------------------------------------------


def render_policies() -> Iterator[str]:
    """Yield the lines of policies.md: all policy rules with their defaults."""
    yield "# Policies"
    yield ""
    yield "Rules and their defaults; a `policy.yaml` overrides them (`[oslo_policy]policy_file`). Changes of the file"
    yield f"take effect within {RELOAD_SECONDS:.0f} seconds, without a restart."
    by_service: dict[str, tuple[Rule, ...]] = {
        "Compute": load_compute_rules(),
        "Placement": placement_rules(OPS),
        "Scheduler": scheduler_policy.build_rules(scheduler_api.OPS),
    }
    for service, rules in by_service.items():
        yield from ("", f"## {service}", "")
        yield from render_table(
            ("Rule", "Default", "Scopes", "Operations"),
            (
                (
                    f"`{rule.name}`",
                    f"`{rule.default}`" if rule.default else "everybody",
                    ", ".join(rule.scopes),
                    "<br>".join(f"`{operation}`" for operation in rule.operations),
                )
                for rule in rules
            ),
        )


def render_calls() -> Iterator[str]:
    """Yield the lines of calls.md: all RPC calls with the fields of their messages."""
    yield "# RPC messages"
    yield ""
    yield "Messages between processes. A call waits for its reply; a cast may be lost or duplicated. Fields with a"
    yield "default may be missing: new releases add only such fields."
    rows = calls.CALLS
    yield ""
    yield from render_table(
        ("Call", "Served by", "Kind", "Time-out", "Request", "Reply"),
        (
            (
                f"`{row.name}`",
                row.topic,
                row.kind,
                row.timeout if row.kind == "call" else "",
                f"`{row.request.__name__}`",
                f"`{row.reply.__name__}`" if row.reply else "",
            )
            for row in rows.values()
        ),
    )
    for struct in {kind: None for row in rows.values() for kind in (row.request, row.reply) if kind}:
        yield from ("", f"## {struct.__name__}", "", " ".join((struct.__doc__ or "").split()), "")
        yield from render_table(
            ("Field", "Type", "Default"), (_format_field(field) for field in msgspec.structs.fields(struct))
        )


def _format_field(field: msgspec.structs.FieldInfo) -> Row:
    default = "" if field.required else f"`{field.default!r}`"
    if not field.required and field.default is msgspec.NODEFAULT:
        default = f"`{field.default_factory()!r}`" if callable(field.default_factory) else ""
    kind = re.sub(r"^typing[.]Optional\[(.*)\]$", r"\1 | None", str(field.type))  # as Python 3.14 and newer write it
    if isinstance(field.type, type) and not getattr(field.type, "__args__", None):
        kind = field.type.__name__
    return f"`{field.name}`", f"`{re.sub(r'typing[.]|kilonova[.][a-z_.]+[.]', '', kind)}`", default


def render_metrics() -> Iterator[str]:
    """Yield the lines of metrics.md: all Prometheus metrics."""
    yield "# Metrics"
    yield ""
    yield "The Prometheus metrics at `/metrics`. See also [Monitoring](../admin/monitoring.md)."
    for title, rows in TABLES.items():
        yield from ("", f"## {title}", "")
        yield from render_table(("Metric", "Kind", "Labels", "Meaning"), map(_format_metric, rows))


def _format_metric(row: Metric) -> Row:
    return f"`{row.name}`", row.kind, ", ".join(f"`{label}`" for label in row.labels), row.help


def render_faults() -> Iterator[str]:
    """Yield the lines of faults.md: the kinds of faults that the lab can inject."""
    yield "# Fault injection: kinds of faults"
    yield ""
    yield "Each parameter is a member in `POST /lab/faults`, and an option of `kilonova fault add KIND`."
    yield "[How to use faults](../testing/fault-injection.md)."
    for kind in KINDS.values():
        yield from ("", f"## {kind.name}", "", kind.summary, "")
        yield from render_table(
            ("Parameter", "Values", "Default", "Meaning"), map(_format_fault_parameter, kind.parameters)
        )


def _format_fault_parameter(row: Parameter) -> Row:
    values = "text" if row.type == "string" else f"{row.bounds[0]} to {row.bounds[1]}"
    default = "required" if row.required else "" if row.default is None else f"`{row.default}`"
    return f"`{row.name}`", ", ".join(f"`{choice}`" for choice in row.choices or ()) or values, default, row.help


def render_guest_hardware() -> Iterator[str]:
    """Yield the lines of guest-hardware.md: the support matrix of the libvirt driver."""
    yield "# Guest hardware"
    yield ""
    yield "The support matrix of [the libvirt driver](../deploy/libvirt-hosts.md): what it does with each flavor extra"
    yield "spec (with a colon), image property and request field that concerns a guest's hardware."
    yield ""
    yield "- The API [validates image properties](behaviour/disks.md#image-properties) for every driver."
    yield "- If a server needs an absent feature, or a value that is not listed here, it goes to ERROR and its fault"
    yield "  says why. A rebuild that is refused keeps the old root disk. Simulated hosts make none of these checks."
    yield "- Of two names, the first that is set counts, unless the row says otherwise."
    yield "- [NUMA, pinning, huge pages and PCI](../admin/numa-and-pci.md) have their own page."
    yield from ("", "## Absent features", "")
    absent = ((row.feature, row.when, _format_names(row.names.split())) for row in support_matrix.ABSENT)
    yield from render_table(("The driver lacks", "It refuses a server if", "Names"), absent)
    for title, rows, below in (
        ("Machine and devices", (*properties.COMBINED, *properties.DOMAIN_PROPERTIES), ""),
        ("Each local disk", properties.DISK_PROPERTIES, "devices/disk/"),
        ("Each network interface", properties.INTERFACE_PROPERTIES, "devices/interface/"),
    ):
        yield from ("", f"## {title}", "")
        head = ("Name", "Values", "Default", "Meaning", "In the domain")
        yield from render_table(head, (_format_guest_property(row, below) for row in rows))
    for title, entries, column in (
        ("Request fields", support_matrix.REQUEST_FIELDS, "Effect"),
        ("Other extra specs and image properties", support_matrix.OTHER_EFFECTS, "Effect"),
        ("Ignored, as by Nova's libvirt driver", support_matrix.IGNORED, "Reason"),
    ):
        yield from ("", f"## {title}", "")
        yield from render_table(("Names", column), ((_format_names(row.names.split()), row.meaning) for row in entries))
    yield from ("", "## Legacy names of image properties", "")
    legacy = [(f"`{old}`", f"`{name}`") for name, old in image_properties.LEGACY_NAMES.items()]
    legacy += [(f"`{name}`", f"`img_{name}`") for name in ("bdm_v2", "block_device_mapping", "mappings")]
    legacy.append(
        (f"`{image_properties.ADAPTER_TYPE}`", "`hw_disk_bus=ide` for `ide`; else `scsi` and `hw_scsi_model`")
    )
    yield from render_table(("Legacy name", "Counts as, unless that is set"), sorted(legacy))


def _format_guest_property(row: properties.Property, below: str) -> Row:
    names = ", ".join(f"`{name}`" for name in row.names.split())
    return names, row.values.description, row.default or "", row.meaning, f"`{below}{row.becomes}`"


def render_python_api() -> Iterator[str]:
    """Yield the lines of python-api.md: the public Python names and their former names."""
    yield "# Public Python API"
    yield ""
    yield "These names, with their public fields, methods and parameters, keep working in later releases. All other"
    yield "Python names in `kilonova` are internal. Their docstrings describe them: `python -m pydoc MODULE`."
    for area in AREAS:
        yield from ("", f"## {area.title}", "", f"[Manual](../{area.manual}).")
        if area.entry_point_groups:
            yield f"Entry-point groups: {_format_names(area.entry_point_groups)}."
        yield ""
        names = {name: public_names(importlib.import_module(name), only) for name, only in area.modules.items()}
        yield from render_table(
            ("Module", "Names"), ((f"`{name}`", _format_names(found)) for name, found in names.items())
        )
    yield from ("", "## Former names", "", "These still work. Use the names above in new code.", "")
    yield from render_table(
        ("Module", "Former names"), ((f"`{name}`", _format_aliases(found)) for name, found in ALIASES.items())
    )
    yield ""
    yield from render_table(("Former module", "Now"), ((f"`{old}`", f"`{new}`") for old, new in MOVED_MODULES.items()))


def _format_names(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def _format_aliases(aliases: Mapping[str, str]) -> str:
    return ", ".join(
        f"`{name}`" if ".compatibility:" in now else f"`{name}` (now `{now.replace(':', '.')}`)"
        for name, now in sorted(aliases.items())
    )


if __name__ == "__main__":
    main()
