from __future__ import annotations

import pytest

from tools import reference

NOT_GENERATED = {"glossary.md", "behaviour"}


@pytest.fixture(scope="module")
def pages() -> dict[str, str]:
    return reference.render_pages()


def test_there_is_a_page_for_each_table_and_no_other(pages: dict[str, str]) -> None:
    assert {path.name for path in reference.FOLDER.iterdir()} == pages.keys() | NOT_GENERATED


@pytest.mark.parametrize("name", sorted({path.name for path in reference.FOLDER.iterdir()} - NOT_GENERATED))
def test_the_page_says_what_the_rows_say(name: str, pages: dict[str, str]) -> None:
    assert (reference.FOLDER / name).read_text() == pages[name], "make docs writes it anew"


def test_every_service_has_operations() -> None:
    assert [title for title, _, module in reference.SERVICES if not reference.rows_of(module)] == []
