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


class object_contains(FunctionElement[bool]):
    """The SQL condition `object_contains(column, key, text)`: a JSON object maps the key to the text."""

    name, type, inherit_cache = "object_contains", sa.Boolean(), True


_FORMS = {
    (array_contains, "sqlite"): "EXISTS (SELECT 1 FROM json_each({}) AS item WHERE item.value = {})",
    (
        array_contains,
        "postgresql",
    ): "EXISTS (SELECT 1 FROM json_array_elements_text({}) AS item(value) WHERE value = {})",
    (array_contains, "mysql"): "JSON_CONTAINS({}, JSON_QUOTE({}))",
    (object_contains, "sqlite"): "EXISTS (SELECT 1 FROM json_each({}) AS item WHERE item.key = {} AND item.value = {})",
    (object_contains, "postgresql"): "({} ->> {}) = {}",
    (object_contains, "mysql"): "JSON_CONTAINS({}, JSON_OBJECT({}, {}))",
}


def _render(element: Any, compiler: Any, **options: Any) -> str:
    form = _FORMS[type(element), {"mariadb": "mysql"}.get(compiler.dialect.name, compiler.dialect.name)]
    return form.format(*(compiler.process(part, **options) for part in element.clauses))


for _element, _dialect in _FORMS:
    compiles(_element, _dialect)(_render)
