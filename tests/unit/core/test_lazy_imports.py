"""Postponed imports happen at the first use, once, and only for names that a placeholder can stand for."""

import ast
import builtins
import importlib
import inspect
import pkgutil
import subprocess
import sys
import threading
from collections import deque
from pathlib import Path

import pytest

import kilonova
from kilonova.core import lazy_imports

HEADING = "from kilonova.core import lazy_imports\nwith lazy_imports.postpone():\n"


@pytest.fixture
def create(tmp_path, monkeypatch):
    """A function that writes modules named `late_…`, and imports the first."""

    def write(**sources):
        for name, text in sources.items():
            (tmp_path / f"{name}.py").write_text(text)
        importlib.invalidate_caches()
        return importlib.import_module(next(iter(sources)))

    monkeypatch.syspath_prepend(tmp_path)
    yield write
    for name in [name for name in sys.modules if name.startswith("late_")]:
        del sys.modules[name]


def test_the_first_use_imports_and_replaces_the_placeholder(create):
    original = builtins.__import__
    user = create(
        late_user=f"{HEADING}    import late_a\n    from late_b import double as twice\nimport late_c",
        late_a="SIZE = 3",
        late_b="def double(number): return 2 * number",
        late_c="",
    )
    assert {"late_a", "late_b", "late_c"} & sys.modules.keys() == {"late_c"}
    assert builtins.__import__ is original
    assert user.twice(user.late_a.SIZE) == 6
    assert (user.late_a, user.twice) == (sys.modules["late_a"], sys.modules["late_b"].double)


def test_a_failed_import_is_tried_again(create):
    user = create(late_user=f"{HEADING}    import late_a")
    with pytest.raises(ModuleNotFoundError):
        _ = user.late_a.SIZE
    create(late_a="SIZE = 3")
    assert user.late_a.SIZE == 3


@pytest.mark.integration
def test_threads_that_enter_a_cycle_at_both_ends_see_complete_modules(create):
    user = create(
        late_user=f"{HEADING}    import late_a\n    import late_b",
        late_a="import time\ntime.sleep(0.05)\nimport late_b\ndef both(): return late_b.DONE\nDONE = True",
        late_b="import time\ntime.sleep(0.05)\nimport late_a\ntime.sleep(0.05)\n"
        "def both(): return late_a.DONE\nDONE = True",
    )
    results = []
    threads = [
        threading.Thread(target=lambda module=module: results.append(module.both()))
        for module in (user.late_a, user.late_b) * 4
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert results == [True] * 8


def test_only_kilonovas_own_modules_are_loaded_in_advance(create, monkeypatch):
    monkeypatch.setattr(lazy_imports, "_postponed", deque())
    user = create(late_user=f"{HEADING}    import late_a\n    from kilonova.core import humanize", late_a="")
    assert not inspect.ismodule(user.humanize)
    lazy_imports.load_postponed()
    assert inspect.ismodule(user.humanize)
    assert "late_a" not in sys.modules


@pytest.mark.integration
def test_libraries_import_their_rarely_used_modules_when_they_need_them():
    program = """
import sys
from kilonova.core import lazy_imports
lazy_imports.postpone_in_libraries()
from oslo_policy import policy
assert "yaml" not in sys.modules
assert policy.parse_file_contents("rule: role:admin") == {"rule": "role:admin"}
assert "yaml" in sys.modules
"""
    subprocess.run([sys.executable, "-c", program], check=True)


def list_misused(source):
    """Return the postponed names of a module that it uses in a way that a placeholder does not support."""
    tree = ast.parse(source)
    blocks = [node for node in tree.body if isinstance(node, ast.With) and "postpone" in ast.unparse(node.items[0])]
    targets = {
        alias.asname or alias.name: f"{node.module}.{alias.name}" if isinstance(node, ast.ImportFrom) else alias.name
        for block in blocks
        for node in block.body
        for alias in node.names
    }
    supported = {node.func for node in ast.walk(tree) if isinstance(node, ast.Call)}
    annotations = [getattr(node, name, None) for node in ast.walk(tree) for name in ("annotation", "returns")]
    supported |= {node for annotation in filter(None, annotations) for node in ast.walk(annotation)}
    others = {node.id for node in ast.walk(tree) if isinstance(node, ast.Name) and node not in supported}
    values = {name: pkgutil.resolve_name(target) for name, target in targets.items()}
    return [
        name
        for name, value in values.items()
        if name in others and not (inspect.ismodule(value) or inspect.isfunction(value))
    ]


def test_a_postponed_name_is_a_module_a_function_or_a_class_that_is_only_instantiated():
    wrong = f"{HEADING}    from json import JSONDecodeError\n    from math import pi\nisinstance(pi, JSONDecodeError)"
    assert list_misused(wrong) == ["JSONDecodeError", "pi"]
    sources = {path: path.read_text() for path in Path(kilonova.__file__).parent.rglob("*.py")}
    found = {path.name: list_misused(text) for path, text in sources.items() if "\nwith lazy_imports." in text}
    assert {name: misused for name, misused in found.items() if misused} == {}
