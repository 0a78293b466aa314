from __future__ import annotations

import pytest

from kilonova.api.compute import operations
from kilonova.http import string_formats

assert operations  # brings every resource's own formats


@pytest.mark.parametrize("word", sorted(string_formats.FORMATS))
def test_each_format_is_described_in_a_sentence(word: str) -> None:
    said = string_formats.get_error_text(word)
    assert said.startswith("It ")
    assert said.endswith(".")


@pytest.mark.parametrize(
    ("word", "said"),
    [
        ("integer:1|5", "It is not an integer of at least 1 and at most 5."),
        ("integer:|5", "It is not an integer of at most 5."),
        ("integer:|", "It is not an integer."),
    ],
)
def test_bounds_of_integers_are_described(word: str, said: str) -> None:
    assert string_formats.get_error_text(word) == said


@pytest.mark.parametrize(("text", "valid"), [("YQ==", True), ("YQ\r\n== ", True), ("YQ\xa0==", False), ("Y-==", False)])
def test_base64_is_accepted_only_if_it_can_be_decoded_for_the_guest(text: str, valid: bool) -> None:
    assert string_formats.is_base64(text) is valid
