"""The tool that writes migrations."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from kilonova.embedded.network import migrations
from tools.migration import write_revision


@pytest.mark.integration  # the tool formats with ruff
def test_the_tool_writes_the_revision_that_follows_the_newest_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    copy = tmp_path / "copied_migrations"
    shutil.copytree(Path(migrations.__file__).parent, copy)
    newest = max(path.name[:4] for path in (copy / "versions").glob("0*.py"))
    monkeypatch.syspath_prepend(str(tmp_path))
    path = write_revision("copied_migrations", "Ports have a colour")
    assert path.name == f"{int(newest) + 1:04d}_ports_have_a_colour.py"
    assert f'down_revision = "{newest}"' in path.read_text()
