"""The registry of all declared workflows.

Importing every module of this package runs their `@declare` decorators, so no list is maintained by hand.
"""

from __future__ import annotations

import importlib
import pkgutil
from typing import Any, Final

from kilonova import workflows
from kilonova.compute.servers.actions import ACTIONS
from kilonova.db.queries.workflows.new_workflow import ActionRecord
from kilonova.workflows.engine.step import DECLARATIONS, Workflow


def _load_workflows() -> tuple[Workflow[Any, Any], ...]:
    for module in pkgutil.walk_packages(workflows.__path__, f"{workflows.__name__}."):
        if module.name != __name__:
            importlib.import_module(module.name)
    return tuple(declaration() for declaration in DECLARATIONS)


def check(declared: tuple[Workflow[Any, Any], ...]) -> None:
    """Raise ValueError unless workflow names are unique and every server action has a valid workflow.

    An action's workflow must exist, and none of its parameters may be named like a field of `ActionRecord`.
    """
    names = [name for workflow in declared for name in (workflow.name, *workflow.former_names)]
    if duplicates := {name for name in names if names.count(name) > 1}:
        raise ValueError(f"Two workflows have the same name: {', '.join(sorted(duplicates))}.")
    params = {workflow.name: getattr(workflow.params, "__struct_fields__", ()) for workflow in declared}
    for row in ACTIONS:
        if reserved := set(params.get(row.workflow, ())) & set(ActionRecord.__struct_fields__):
            raise ValueError(
                f"Rename these parameters of workflow {row.workflow}, ActionRecord has them: {sorted(reserved)}."
            )
        if row.workflow and row.workflow not in names:
            raise ValueError(
                f"The action {row.name} names the workflow {row.workflow!r}, which is not there: "
                f"write it in kilonova/workflows/ and mark its function with @declare."
            )


WORKFLOWS: Final = _load_workflows()
check(WORKFLOWS)
