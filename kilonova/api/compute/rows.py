"""All operations of the Compute API, collected from the `OPS` tuples of this package's modules."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api import compute
from kilonova.compute.api_context import ApiContext
from kilonova.http.op import Op
from kilonova.http.registration import operations_in

OPS: Final[tuple[Op[ApiContext, Any], ...]] = operations_in(compute, besides=("app", "rows"))
