"""The rules of HACKING.md that a machine can check. Each test names its rule's number there."""

from __future__ import annotations

import ast
import os
import re
import tomllib
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow
ROOT = Path(__file__).resolve().parents[2]
OURS = ("kilonova", "tests", "tools", "benchmarks")
MAX_FUNCTION, MAX_FILE = 60, 500
LONGER_FILES = {"kilonova/bus/calls.py", "kilonova/virt/driver.py", "kilonova/virt/simulated/driver.py"}
"""Files with an entry for each message or driver method. They grow with each feature, and may be longer."""
VAGUE_NAMES = {"utils.py", "util.py", "helpers.py", "helper.py", "manager.py", "base.py", "common.py", "misc.py"}

SQL_PACKAGES = (
    "kilonova/sql/",
    "kilonova/db/",
    "kilonova/placement/store/",
    "kilonova/takeover/",
    "kilonova/operate/placement/",
    "kilonova/embedded/",
)
CLOCK_AND_RANDOM_CALLS = {
    "time.time", "time.monotonic", "time.sleep", "time.perf_counter", "datetime.now", "datetime.utcnow",
    "datetime.datetime.now", "datetime.datetime.utcnow", "uuid.uuid4", "uuid.uuid1",
}  # fmt: skip
"""Functions that only core.clock and core.ids may call, so that a seed reproduces a run."""


@cache
def sources() -> dict[str, str]:
    """Our Python files, path from the root to text; migration revisions are records, not code."""
    found = {}
    for folder in OURS:
        for path in sorted((ROOT / folder).rglob("*.py")):
            name = path.relative_to(ROOT).as_posix()
            if "/migrations/" not in name or "/versions/" not in name:
                found[name] = path.read_text(encoding="utf-8")
    return found


@cache
def trees() -> dict[str, ast.Module]:
    return {name: ast.parse(text) for name, text in sources().items()}


@cache
def list_nodes(tree: ast.Module) -> list[ast.AST]:
    return list(ast.walk(tree))


def product() -> Iterator[tuple[str, ast.Module]]:
    """The modules of the package itself."""
    return ((name, tree) for name, tree in trees().items() if name.startswith("kilonova/"))


def imports(tree: ast.Module) -> Iterator[str]:
    """Every module that is imported anywhere in the file."""
    for node in list_nodes(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.level == 0:
            yield node.module or ""


def dotted(node: ast.expr) -> str:
    """`a.b.c` for an attribute chain, else an empty string."""
    if isinstance(node, ast.Name):
        return node.id
    if isinstance(node, ast.Attribute) and (left := dotted(node.value)):
        return f"{left}.{node.attr}"
    return ""


def test_the_checks_see_the_code() -> None:
    assert "kilonova/core/errors.py" in sources()
    assert "tests/unit/test_hacking.py" in sources()


def test_1_no_function_is_longer_than_sixty_lines() -> None:
    long = [
        f"{name}:{node.lineno} {node.name} has {length} lines"
        for name, tree in trees().items()
        for node in list_nodes(tree)
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
        and (length := (node.end_lineno or 0) - node.lineno + 1) > MAX_FUNCTION
    ]
    assert long == []


def test_1_no_file_is_longer_than_five_hundred_lines() -> None:
    long = {name for name, text in sources().items() if text.count("\n") > MAX_FILE}
    assert long - LONGER_FILES == set()


def test_2_no_file_has_a_vague_name() -> None:
    assert [name for name in sources() if Path(name).name in VAGUE_NAMES] == []


def test_3_every_module_says_what_it_is_for() -> None:
    assert [name for name, tree in product() if not ast.get_docstring(tree)] == []


_BAD_DOCSTRING = re.compile(
    r"\A(What|Whatever|Raises)\b"  # no summary
    r"|\A[a-z_]+(, [a-z_]+)*: "  # a parameter in place of the summary
    r"|(\A|\.\s+)(?!OpenStack)([A-Z][a-z]+){2,}(, ([A-Z][a-z]+){2,})*(\.(\s|\Z)| if | when | unless )"  # no "Raises"
)


def test_3_docstrings_start_with_a_summary_and_say_raises() -> None:
    violations = [
        f"{name}:{getattr(node, 'lineno', 1)}"
        for name, tree in product()
        for node in list_nodes(tree)
        if isinstance(node, ast.Module | ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef)
        and _BAD_DOCSTRING.search(ast.get_docstring(node) or "")
    ]
    assert violations == []


@pytest.mark.parametrize(
    ("docstring", "is_bad"),
    [
        ("What a conductor returns.", True),
        ("allowed: by the microversion.", True),
        ("Plug a port. GuestFailed.", True),
        ("Parse the response. NoValidHost if it is empty.", True),
        ("Plug a port. Raises GuestFailed.", False),
    ],
)
def test_3_the_check_of_docstrings_can_fail(docstring: str, is_bad: bool) -> None:
    assert bool(_BAD_DOCSTRING.search(docstring)) == is_bad


def test_4_nothing_reads_like_unfinished_work() -> None:
    words = re.compile(r"\b(TO" r"DO|FIX" r"ME|XX" r"X|NotImplemented" r"Error)\b")
    unfinished = [
        f"{name}:{number}"
        for name, text in sources().items()
        for number, line in enumerate(text.splitlines(), 1)
        if words.search(line)
    ]
    assert unfinished == []


def test_5_sqlalchemy_is_imported_only_where_tables_live() -> None:
    violations = [
        f"{name} imports {module}"
        for name, tree in product()
        if not name.startswith(SQL_PACKAGES)
        for module in imports(tree)
        if module.split(".")[0] in ("sqlalchemy", "alembic")
    ]
    assert violations == []


def test_6_time_and_chance_come_from_core() -> None:
    violations = [
        f"{name}:{node.lineno} {call}"
        for name, tree in product()
        if name not in ("kilonova/core/clock.py", "kilonova/core/ids.py", "kilonova/core/seeded_random.py")
        for node in list_nodes(tree)
        if isinstance(node, ast.Call) and (call := dotted(node.func))
        if call in CLOCK_AND_RANDOM_CALLS or call.startswith(("random.", "secrets."))
    ]
    assert violations == []


def test_6_threads_are_started_where_they_are_supervised() -> None:
    bare = re.compile(r"(^|\.)(Thread|Timer|ThreadPoolExecutor|start_new_thread)$")
    violations = [
        f"{name}:{node.lineno} {made}"
        for name, tree in product()
        if name != "kilonova/core/concurrency/threads.py"
        for node in list_nodes(tree)
        if isinstance(node, ast.Call | ast.ClassDef)
        for expression in ([node.func] if isinstance(node, ast.Call) else node.bases)
        if bare.search(made := dotted(expression))
        and made != "Timer"  # workflows/engine/timers.py has a class of that name
    ]
    assert violations == []


def test_7_only_commands_print() -> None:
    violations = [
        f"{name}:{node.lineno}"
        for name, tree in product()
        if not name.startswith("kilonova/cmd/")
        for node in list_nodes(tree)
        if isinstance(node, ast.Call) and dotted(node.func) == "print"
    ]
    assert violations == []


_GENERATED = re.compile(r"\..*|__pycache__|build|dist|.*\.egg-info")


def text_files() -> Iterator[tuple[str, str]]:
    """Every file of the project that is text, the folders of tools and caches apart."""
    for folder, below, files in os.walk(ROOT):
        below[:] = [name for name in below if name == ".ci" or not _GENERATED.fullmatch(name)]
        for path in (Path(folder, name) for name in files if name != ".git"):  # a file in a worktree
            with suppress(UnicodeDecodeError):
                yield path.relative_to(ROOT).as_posix(), path.read_text(encoding="utf-8")


def test_8_no_file_names_a_place_on_one_machine() -> None:
    machine_path = re.compile("|".join(("/[r]oot/", "/[w]ork/", r"/home/(?!user\b)\w", "/tmp/[k]n")))
    violations = [
        f"{name}:{text.count(chr(10), 0, match.start()) + 1}"
        for name, text in text_files()
        if (match := machine_path.search(text))
    ]
    assert violations == []


def declared() -> dict[str, str]:
    """The dependencies of pyproject.toml: name to the list it stands in."""
    with open(ROOT / "pyproject.toml", "rb") as file:
        document = tomllib.load(file)
    lists = {"runtime": document["project"]["dependencies"]}
    lists |= document["project"]["optional-dependencies"] | document["dependency-groups"]
    return {
        re.split(r"[\[<>=!~; ]", line)[0].lower().replace("_", "-").replace(".", "-"): where
        for where, lines in lists.items()
        for line in lines
    }


def test_9_every_dependency_has_a_reason_in_the_documents() -> None:
    page = (ROOT / "docs/contributing/decisions/dependencies.md").read_text(encoding="utf-8")
    explained = {name.lower().replace(".", "-") for name in re.findall(r"^\| `([^`]+)` \|", page, re.MULTILINE)}
    assert declared().keys() - explained == set(), "dependencies without a line"
    assert explained - declared().keys() == set(), "lines without a dependency"


def link_exists(page: Path, link: str, anchor: str) -> bool:
    target = page.parent / link if link else page
    if not anchor or not target.is_file() or target.suffix != ".md":
        return target.exists()
    headings = re.findall(r"^#+ (.*)", target.read_text(encoding="utf-8"), re.MULTILINE)
    return anchor in {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def test_11_links_between_documents_lead_somewhere() -> None:
    broken = [
        f"{name}: {link}#{anchor}"
        for name, text in text_files()
        if name.endswith(".md")
        for link, anchor in re.findall(r"\]\(([^)#:]*)(?:#([^)]*))?\)", text)
        if not link_exists(ROOT / name, link, anchor)
    ]
    assert broken == []


def test_11_all_rows_of_a_table_have_the_same_columns() -> None:
    uneven = [
        f"{name}: {table.splitlines()[0]}"
        for name, text in text_files()
        if name.endswith(".md")
        for table in re.findall(r"(?:^ *\|.*\n)+", re.sub(r"(?s)```.*?```|`[^`\n]*`|\\\|", "", text), re.MULTILINE)
        if len({row.count("|") for row in table.splitlines()}) > 1
    ]
    assert uneven == []


def compares_versions(node: ast.Compare) -> bool:
    """Whether it compares the version of a request: `req.version >= (2, 3)`, `version in span("2.3")`."""
    if all(isinstance(operator, ast.Is | ast.IsNot) for operator in node.ops):
        return False
    sides = [part for side in (node.left, *node.comparators) for part in getattr(side, "values", [side])]
    names = {dotted(side.func if isinstance(side, ast.Call) else side) for side in sides}
    return "req.version" in names or ("version" in names and ("span" in names or any(map(is_tuple, sides))))


def is_tuple(node: ast.expr) -> bool:
    return isinstance(node, ast.Tuple)


def test_16_only_the_web_framework_compares_versions() -> None:
    found = {
        f"{name}:{node.lineno}"
        for name, tree in product()
        if not name.startswith("kilonova/http/")
        for node in list_nodes(tree)
        if isinstance(node, ast.Compare) and compares_versions(node)
    }
    assert sorted(found) == [], (
        "write a flag of the row, or rows with since= and until= (docs/contributing/howto/add-a-microversion.md)"
    )


def test_24_no_test_module_is_imported_by_another_file() -> None:
    violations = [
        f"{name}:{node.lineno}"
        for name, tree in trees().items()
        for node in list_nodes(tree)
        if isinstance(node, ast.Import | ast.ImportFrom)
        for alias in node.names
        if re.search(r"\btests\.(\w+\.)*test_", f"{getattr(node, 'module', '')}.{alias.name}")
    ]
    assert violations == []


LOCKS = {
    "runtime": "requirements/runtime.lock", "build": "requirements/runtime.lock", "client": "requirements/client.lock",
    "peers": "requirements/peers.lock", "suites": "requirements/suites.lock", "interop": "requirements/interop.lock",
    "examples": "requirements/examples.lock", "libvirt": "requirements/libvirt.lock",
    "volumes": "requirements/volumes.lock", "keys": "requirements/volumes.lock", "ports": "requirements/volumes.lock",
    **{name: f"requirements/{name}.lock" for name in ("kolla", "kolla-ansible", "kolla-images")},
    "test": "requirements/test.lock", "heat": "requirements/heat.lock",
    "openstack": "requirements/openstack.lock", "nova": "requirements/nova.lock",
    "manila-cyborg": "requirements/manila-cyborg.lock", "mysqlclient": "requirements/mysqlclient.lock",
    "consumers": "requirements/consumers.lock", "earlier-releases": "requirements/system.lock",
    "bench": "requirements/bench.lock", "bench-nova": "requirements/bench-nova.lock",
}  # fmt: skip
LOCK_FILES = sorted({*LOCKS.values(), "requirements/dev.lock"})


_PINNED = re.compile(r"[a-z0-9-]+==[\w.]+( ; .+)?( --hash=sha256:[0-9a-f]{64})+")


@pytest.mark.parametrize("lock", LOCK_FILES)
def test_10_a_lock_file_pins_every_package_with_hashes_and_names_no_place_to_load_from(lock: str) -> None:
    text = re.sub(r"\s*\\\n\s*", " ", (ROOT / lock).read_text())
    lines = [line for line in text.splitlines() if line and not line.lstrip().startswith("#")]
    assert [line for line in lines if not _PINNED.fullmatch(line)] == []


def test_10_every_dependency_is_locked() -> None:
    locked = {lock: set(re.findall(r"^([a-z0-9-]+)==", (ROOT / lock).read_text(), re.MULTILINE)) for lock in LOCK_FILES}
    missing = [
        name for name, where in declared().items() if name not in locked[LOCKS.get(where, "requirements/dev.lock")]
    ]
    assert missing == []
