"""Every module that declares operations is discovered without being registered."""

from __future__ import annotations

from importlib import import_module
from pathlib import Path

import pytest

from kilonova.http.operation_discovery import collect_operations

ROW = "from kilonova.http.operation import Op\nOPS = (Op('GET', '/{}', lambda req: None),)\n"


def test_every_module_of_a_package_is_found_at_any_depth(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    inner = tmp_path / "orchard" / "trees"
    inner.mkdir(parents=True)
    for folder in (inner.parent, inner):
        (folder / "__init__.py").touch()
    (inner.parent / "pears.py").write_text(ROW.format("pears"))
    (inner.parent / "app.py").write_text("raise AssertionError('left out')")
    (inner.parent / "prices.py").write_text("PRICES = ()")
    (inner / "apples.py").write_text(ROW.format("apples"))
    monkeypatch.syspath_prepend(tmp_path)
    found = collect_operations(import_module("orchard"), besides=("app",))
    assert [op.path for op in found] == ["/pears", "/apples"]
