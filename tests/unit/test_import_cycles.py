"""No module of the package imports itself through other modules (rule 14 of HACKING.md)."""

import ast
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow
ROOT = Path(__file__).parents[2]


def walk_executed(node):
    """Yield the nodes below `node`, also inside functions, except those under `if TYPE_CHECKING`."""
    for_types_only = isinstance(node, ast.If) and getattr(node.test, "id", None) == "TYPE_CHECKING"
    for child in node.orelse if for_types_only else ast.iter_child_nodes(node):
        yield child
        yield from walk_executed(child)


def build_graph(sources):
    """Map each module's name to the modules of `sources` that it imports."""
    graph = {}
    for module, text in sources.items():
        imported = set()
        for node in walk_executed(ast.parse(text)):
            if isinstance(node, ast.Import):
                imported |= {alias.name for alias in node.names}
            elif isinstance(node, ast.ImportFrom):
                names = (f"{node.module}.{alias.name}" for alias in node.names)
                imported |= {name if name in sources else node.module for name in names}
        graph[module] = imported & sources.keys() - {module}
    return graph


def find_cycle(sources):
    try:
        TopologicalSorter(build_graph(sources)).prepare()
    except CycleError as error:
        return error.args[1]
    return []


def test_the_package_has_no_import_cycle():
    sources = {
        ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__"): path.read_text()
        for path in (ROOT / "kilonova").rglob("*.py")
    }
    assert "kilonova.core.errors" in sources
    assert find_cycle(sources) == []


@pytest.mark.parametrize(
    ("text", "is_cycle"),
    [
        ("import p.a", True),
        ("from p import a", True),
        ("def f():\n    from p.a import name", True),
        ("if TYPE_CHECKING:\n    from p import a", False),
    ],
)
def test_a_cycle_is_found_unless_it_exists_only_for_type_annotations(text, is_cycle):
    assert bool(find_cycle({"p.a": "import p.b", "p.b": text})) == is_cycle
