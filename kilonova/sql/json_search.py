"""SQL conditions on the contents of a JSON column, for each dialect. They compare text exactly.

No index supports them: they read the document of every row that the other conditions of the statement select.
"""

from __future__ import annotations

from typing import Any

import sqlalchemy as sa
from sqlalchemy.ext.compiler import compiles
from sqlalchemy.sql.functions import FunctionElement


class array_contains(FunctionElement[bool]):
    """The SQL condition `array_contains(column, text)`: a JSON array of strings contains the text."""

    name, type, inherit_cache = "array_contains", sa.Boolean(), True


class array_contains_all(FunctionElement[bool]):
    """The SQL condition `array_contains_all(column, wanted)`: a JSON array has all strings of the JSON `wanted`."""

    name, type, inherit_cache = "array_contains_all", sa.Boolean(), True


class object_contains_all(FunctionElement[bool]):
    """The SQL condition `object_contains_all(column, wanted)`: a JSON object has all entries of the JSON `wanted`.

    Unlike a condition for each entry, it reads the document once. `wanted` has at least one entry, and only strings.
    """

    name, type, inherit_cache = "object_contains_all", sa.Boolean(), True


_JSONB_CONTAINS = "(CAST({} AS jsonb) @> CAST({} AS jsonb))"
_FORMS = {
    (array_contains, "sqlite"): "EXISTS (SELECT 1 FROM json_each({}) AS item WHERE item.value = {})",
    (
        array_contains,
        "postgresql",
    ): "EXISTS (SELECT 1 FROM json_array_elements_text({}) AS item(value) WHERE value = {})",
    (array_contains, "mysql"): "JSON_CONTAINS({}, JSON_QUOTE({}))",
    (array_contains_all, "sqlite"): (
        "((SELECT count(DISTINCT value) FROM json_each({0}) WHERE value IN (SELECT value FROM json_each({1})))"
        " = (SELECT count(DISTINCT value) FROM json_each({1})))"
    ),
    (array_contains_all, "postgresql"): _JSONB_CONTAINS,
    (array_contains_all, "mysql"): "JSON_CONTAINS({}, {})",
    (object_contains_all, "sqlite"): (
        "((SELECT count(*) FROM json_each({0}) WHERE (key, value) IN (SELECT key, value FROM json_each({1})))"
        " = (SELECT count(*) FROM json_each({1})))"
    ),
    (object_contains_all, "postgresql"): _JSONB_CONTAINS,
    (object_contains_all, "mysql"): "JSON_CONTAINS({}, {})",
}


def _render(element: Any, compiler: Any, **options: Any) -> str:
    form = _FORMS[type(element), {"mariadb": "mysql"}.get(compiler.dialect.name, compiler.dialect.name)]
    return form.format(*(compiler.process(part, **options) for part in element.clauses))


for _element, _dialect in _FORMS:
    compiles(_element, _dialect)(_render)
