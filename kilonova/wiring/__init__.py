"""Dependency injection: assembles each service process from its components.

Only this package decides whether a component is real, embedded, local or remote. There is one module per process, so
that each process imports only the code that it runs.
"""

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from kilonova.wiring.process_components import Cloud
    from kilonova.wiring.standalone.up_process import all_in_one

__all__ = ["Cloud", "all_in_one"]


def __getattr__(name: str) -> Any:
    if name == "all_in_one":
        from kilonova.wiring.standalone.up_process import all_in_one

        return all_in_one
    if name == "Cloud":
        from kilonova.wiring.process_components import Cloud

        return Cloud
    raise AttributeError(name)
