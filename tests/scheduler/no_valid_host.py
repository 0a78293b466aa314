"""An assertion for NoValidHost: a generic public message, and a detailed one for administrators."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from kilonova.core.scheduling.errors import NoValidHost


@contextmanager
def no_valid_host(explanation: str) -> Iterator[None]:
    """Assert that the block raises NoValidHost with the generic message and a summary matching the pattern."""
    with pytest.raises(NoValidHost, match=r"^No valid host was found\. There are not enough hosts available\. ") as got:
        yield
    assert re.search(explanation, got.value.details["explanation"]), got.value.details
