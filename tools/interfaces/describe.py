"""Describes the public interfaces of the importable `kilonova`: Python names, commands, options, routes and more.

As a script it reads the areas of the public API as JSON from standard input, and prints the description. It also runs
against earlier releases, so it imports from the repository only inside functions, and only names that all releases
have.
"""

from __future__ import annotations

import argparse
import ast
import dis
import enum
import importlib
import inspect
import json
import re
import sys
import tomllib
from collections.abc import Iterator, Sequence
from pathlib import Path
from types import ModuleType
from typing import Any
from unittest.mock import Mock

import msgspec.inspect

Facts = dict[str, Any]
Entries = Iterator[tuple[str, Facts]]

_OPEN_END = 999
_SIMPLE = (type(None), bool, int, float, str)
_OPERATORS = frozenset(("__call__", "__or__", "__bool__", "__iter__", "__len__", "__getitem__", "__enter__"))


# -- Python names ----------------------------------------------------------------------------------------------------


def public_names(module: ModuleType, declared: Sequence[str]) -> list[str]:
    """Return a module's public names: the `declared` names that exist, or by default all without an underscore."""
    if declared or hasattr(module, "__all__"):
        return [name for name in declared or module.__all__ if hasattr(module, name)]
    names = []
    for node in ast.parse(inspect.getsource(module)).body:
        if isinstance(node, ast.FunctionDef | ast.ClassDef):
            names.append(node.name)
        elif isinstance(node, ast.Assign | ast.AnnAssign):
            targets = node.targets if isinstance(node, ast.Assign) else [node.target]
            names += [part.id for target in targets for part in ast.walk(target) if isinstance(part, ast.Name)]
    return [name for name in dict.fromkeys(names) if not name.startswith("_") and name != "LOG"]


def python_entries(path: str, value: Any) -> Entries:
    """Describe an object under its path, `module:name`, and the members of a class under `module:name.member`."""
    if inspect.isfunction(value):
        yield path, {"parameters": parameters(value)}
    elif not inspect.isclass(value) or not value.__module__.startswith("kilonova."):
        yield path, {}
    elif issubclass(value, enum.Enum):
        yield path, {}
        yield from ((f"{path}.{name}", {"value": member.value}) for name, member in value.__members__.items())
    else:
        members = dict(_members(value))
        if getattr(value, "_is_protocol", False):
            methods = {name: facts.get("parameters") for name, facts in members.items()}
            yield path, {"protocol": methods}
            return
        bases = [f"{base.__module__}:{base.__name__}" for base in value.__mro__[1:] if issubclass(base, Exception)]
        yield path, {"parameters": parameters(value)} | ({"caught_as": bases} if bases else {})
        yield from ((f"{path}.{name}", facts) for name, facts in members.items())


def parameters(function: Any) -> list[str] | None:
    """Return the parameters as in a `def`, without annotations; `...` for a default that is no plain value."""
    try:
        found = inspect.signature(function).parameters.values()
    except ValueError:  # a class that has the constructor of a built-in one
        return None
    plain = [one.replace(annotation=one.empty, default=one.default if _is_plain(one.default) else ...) for one in found]
    words = [str(one).replace("=Ellipsis", "=...") for one in plain]
    kinds = [one.kind for one in plain]
    if inspect.Parameter.KEYWORD_ONLY in kinds and inspect.Parameter.VAR_POSITIONAL not in kinds:
        words.insert(kinds.index(inspect.Parameter.KEYWORD_ONLY), "*")
    if inspect.Parameter.POSITIONAL_ONLY in kinds:
        words.insert(kinds.count(inspect.Parameter.POSITIONAL_ONLY), "/")
    return words


def _is_plain(default: Any) -> bool:
    return default is inspect.Parameter.empty or type(default) in _SIMPLE


def _members(cls: type) -> Entries:
    """Yield a class's public fields, attributes, properties and methods, including those of Kilonova's bases."""
    names: set[str] = set()
    for base in cls.__mro__:
        if base.__module__.startswith("kilonova."):
            names |= {*vars(base), *inspect.get_annotations(base)}
            if inspect.isfunction(init := vars(base).get("__init__")):
                steps = dis.get_instructions(inspect.unwrap(init))
                names |= {step.argval for step in steps if step.opname == "STORE_ATTR"}
    for name in sorted(name for name in names if not name.startswith("_") or name in _OPERATORS):
        member = getattr(cls, name, None)
        is_method = inspect.isfunction(member) or inspect.ismethod(member)
        yield name, {"parameters": parameters(member)} if is_method else {}


def _python(areas: Sequence[Any]) -> Entries:
    for _, _, _, modules in areas:
        for name, declared in modules.items():
            path = _root() / name.replace(".", "/")
            if path.with_suffix(".py").exists() or (path / "__init__.py").exists():
                module = importlib.import_module(name)
                for member in public_names(module, declared):
                    yield from python_entries(f"{name}:{member}", getattr(module, member))


# -- everything else -------------------------------------------------------------------------------------------------


def entry_points(areas: Sequence[Any]) -> Entries:
    """Yield the entry-point groups that Kilonova loads, its own entry points, and its pytest plugin's settings."""
    yield from ((f"group {group}", {}) for _, _, groups, _ in areas for group in groups)
    project = tomllib.loads((_root() / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    for group, points in {"console_scripts": project["scripts"], **project.get("entry-points", {})}.items():
        yield from ((f"{group} {name}", {}) for name in points)
    for plugin in project.get("entry-points", {}).get("pytest11", {}).values():
        module, recorder = importlib.import_module(plugin), Mock()
        module.pytest_addoption(recorder)
        module.pytest_configure(recorder)
        for method, arguments, _ in recorder.mock_calls:
            yield f"pytest {method} {' '.join(word.partition('(')[0] for word in arguments[: _named(method)])}", {}


def _named(method: str) -> int:
    """Return how many leading arguments of a pytest registration method identify the setting."""
    return 2 if method == "addinivalue_line" else 1


def commands() -> Entries:
    """Yield each CLI command with its required arguments, and each of its arguments and flags."""
    main = importlib.import_module("kilonova.cmd.main")
    for name in main.COMMANDS:
        yield from _command("kilonova", main._parser(name), only=name)
    yield from ((f"nova-manage {name}", {}) for name in importlib.import_module("kilonova.cmd.nova_manage").CATEGORIES)


def _command(words: str, parser: argparse.ArgumentParser, only: str | None = None) -> Entries:
    required, position = [], 0
    for action in parser._actions:
        if isinstance(action, argparse._HelpAction):
            continue
        names = action.option_strings or [f"#{(position := position + 1)}"]
        if action.required and action.nargs not in ("*", argparse.REMAINDER):
            required.append(names[0])
        if isinstance(action, argparse._SubParsersAction):
            for name, child in action.choices.items():
                if only in (None, name):
                    yield from _command(f"{words} {name}", child)
            continue
        facts: Facts = {"values": 1 if action.nargs is None else action.nargs}
        if action.choices is not None:
            facts["choices"] = [str(choice) for choice in action.choices]
        yield from ((f"{words} {name}", facts) for name in names)
    yield words, {"required": required}


def options() -> Entries:
    """Yield every configuration option, also under its deprecated names."""
    for application, groups in importlib.import_module("kilonova.conf.load").APPLICATIONS.items():
        for group, rows in groups.items():
            for option in rows:
                facts = {"type": type(option.type).__name__}
                facts |= {
                    end: value for end in ("min", "max") if (value := getattr(option.type, end, None)) is not None
                }
                choices = getattr(option.type, "choices", None)
                known = facts | ({"choices": [str(choice) for choice in choices]} if choices else {})
                former = [(old.group or group, old.name or option.dest) for old in option.deprecated_opts]
                for section, name in ((group, option.dest), *former):
                    yield f"{application} [{section}] {name}", known


def routes() -> Entries:
    """Yield every HTTP operation with its microversion ranges, given as minor numbers."""
    found: dict[str, list[Any]] = {}
    reference = importlib.import_module("tools.reference")
    for _, prefix, module in reference.SERVICES:
        served = [op.handler for op in reference.rows_of(module)]  # without those that only answer 501
        for op in (op for op in importlib.import_module(module).OPS if op.handler in served):
            path = re.sub(r"\{[^}]*\}", "{}", op.path)
            spans = [[low[1] if low else 0, high[1] if high else _OPEN_END] for low, high in op.range.intervals]
            found.setdefault(f"{op.method} {prefix}{path} {op.action or ''}".strip(), []).extend(spans)
    yield from ((route, {"versions": sorted(spans)}) for route, spans in found.items())


def workflows() -> Entries:
    """Yield each name under which a workflow may be journaled, with the position of each present or former step."""
    for workflow in importlib.import_module("kilonova.workflows.catalogue").WORKFLOWS:
        names = [step.name for item in workflow.steps for step in getattr(item, "steps", (item,))]
        successors = dict(zip(names, names, strict=True)) | dict(getattr(workflow, "former_steps", {}))
        facts = {"steps": {name: names.index(successor) for name, successor in successors.items()}}
        yield from ((name, facts) for name in (workflow.name, *getattr(workflow, "former_names", ())))


def messages() -> Entries:
    """Yield each RPC method with its receiver, and the wire format of its request and reply."""
    if importlib.import_module("kilonova").__version__ == "0.1.0":  # no later release supports its agents
        return
    for name, row in importlib.import_module("kilonova.bus.calls").CALLS.items():
        request, reply = (wire_format(msgspec.inspect.type_info(kind)) for kind in (row.request, row.reply))
        yield name, {"topic": row.topic, "kind": row.kind, "request": request, "reply": reply}


def wire_format(kind: msgspec.inspect.Type) -> Any:
    """Describe a type of a message: a scalar by its name, and any other type by a dictionary.

    A struct has `fields`, each with its format and, if it is optional, its default. Its own name is not transmitted.
    """
    if hasattr(kind, "fields"):
        fields = {field.encode_name: [wire_format(field.type), *_list_default(field)] for field in kind.fields}
        return {"struct": getattr(kind, "cls", type).__name__, "fields": fields}
    if isinstance(kind, msgspec.inspect.LiteralType):
        return {"values": list(kind.values)}
    if isinstance(kind, msgspec.inspect.EnumType):
        return {"values": [member.value for member in kind.cls]}
    parts = [*getattr(kind, "types", ()), *getattr(kind, "item_types", ())]
    parts += [getattr(kind, name) for name in ("key_type", "value_type", "item_type") if hasattr(kind, name)]
    name = "List" if hasattr(kind, "item_type") else type(kind).__name__.removesuffix("Type")
    return {"of": name, "parts": list(map(wire_format, parts))} if parts else name


def _list_default(field: msgspec.inspect.Field) -> list[Any]:
    if field.required:
        return []
    default = field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()
    return [json.loads(msgspec.json.encode(default, order="deterministic"))]


def describe(areas: Sequence[Any]) -> dict[str, dict[str, Facts]]:
    """Return all interfaces by kind. Areas whose entry-point groups the code does not load are left out."""
    source = "".join(path.read_text(encoding="utf-8") for path in (_root() / "kilonova").rglob("*.py"))
    loaded = [area for area in areas if all(f'"{group}"' in source for group in area[2])]
    return {"python": dict(_python(loaded)), **describe_others(loaded)}


def describe_others(areas: Sequence[Any]) -> dict[str, dict[str, Facts]]:
    """Return all interfaces except Python names, by kind."""
    return {
        "entry points": dict(entry_points(areas)),
        "commands": dict(commands()),
        "options": dict(options()),
        "routes": dict(routes()),
        "workflows": dict(workflows()),
        "messages": dict(messages()),
    }


def _root() -> Path:
    return Path(inspect.getfile(importlib.import_module("kilonova"))).parents[1]


if __name__ == "__main__":
    if _root() != Path.cwd():
        sys.exit(f"The package in {_root()} was imported, and not the one in the current directory.")
    json.dump(describe(json.load(sys.stdin)), sys.stdout)
