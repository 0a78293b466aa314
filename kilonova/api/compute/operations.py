"""All operations of the Compute API, collected from the `OPS` tuples of this package's modules."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api import compute
from kilonova.compute.api_context import ApiContext
from kilonova.http.operation import Op
from kilonova.http.operation_discovery import collect_operations

OPS: Final[tuple[Op[ApiContext, Any], ...]] = collect_operations(compute, besides=("app", "operations"))
