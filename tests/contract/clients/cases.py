"""Helpers shared by the contract tests of the service clients."""

import pytest

from kilonova.core.errors import KilonovaError

ABSENT = "6f1c1c0e-52a4-4d0b-9f5e-0b6d2f0c7a11"
"""An id that nothing has."""


def covers(client, *methods):
    """Declare which methods of a client's class a case tests."""

    def declare(case):
        case.covers = (*getattr(case, "covers", ()), *((client, name) for name in methods))
        return case

    return declare


def refusal(cloud, method, /, *arguments, **keywords):
    """The HTTP status and the class of the error with which a call fails."""
    with pytest.raises(KilonovaError) as raised:
        method(*arguments, **keywords)
    return cloud.status, raised.type


def fields(document, expected):
    """Assert that a document has these values. A type stands for any value of that type."""
    found = {
        key: type(document[key]) if isinstance(value, type) else document[key]
        for key, value in expected.items()
        if key in document
    }
    assert found == expected
