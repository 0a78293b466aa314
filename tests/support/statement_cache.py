"""A pytest plugin that fails a test in which Kilonova runs an SQL statement that it must compile for each call."""

import traceback

import pytest

from kilonova.sql.prepared_statements import StatementCache


@pytest.fixture(autouse=True)
def _cacheable_statements():
    """Statements without a cache key, such as an INSERT with several VALUES, cannot be found by their structure."""
    found, compile_statement = [], StatementCache._compile

    def compile_checked(cache, structure):
        if structure.key is None:
            caller = next(
                frame for frame in traceback.extract_stack()[-2::-1] if "/kilonova/sql/" not in frame.filename
            )
            if "/tests/" not in caller.filename:
                found.append(f"{caller.filename}:{caller.lineno}")
        return compile_statement(cache, structure)

    StatementCache._compile = compile_checked
    try:
        yield
    finally:
        StatementCache._compile = compile_statement
    assert not found, f"SQL is compiled for each call at {sorted(set(found))}"
