"""The checks around the tests can fail: tiers, timeouts, skips, exceptions in threads, and the runner of parts."""

import re
import subprocess
from pathlib import Path

import pytest

from tests.support import tables, tiers
from tests.support.waiting import wait_until
from tools import run_parts
from tools.parts import PARTS, Part, find_parts

ROOT = Path(__file__).parents[3]
SAMPLES = """
import logging, threading, time, warnings
import pytest
from kilonova.core.concurrency import threads
from kilonova.core.concurrency.pool import Pool
from kilonova.virt.libvirt.host import python_binding

def in_pool(function):
    pool = Pool("sample", 1)
    pool.submit(function)
    pool.close(60)

def test_plain(request):
    assert request.node.get_closest_marker("timeout").args == (180,)
    assert "first tier" in python_binding.get_import_error()

@pytest.mark.parametrize("kind", ["sqlite", "postgresql"])
def test_kinds(kind): pass

@pytest.mark.integration
def test_later(): pass

@pytest.mark.full
def test_last(): pass

@pytest.mark.timeout(0.1)
def test_hangs(): time.sleep(60)

def test_skips(): pytest.skip("no server")

def test_bare_thread():
    thread = threading.Thread(target=lambda: 1 / 0)
    thread.start()
    thread.join()

def test_supervised_thread():
    divisors = iter((0, 1))
    threads.start("sample", lambda: 1 / next(divisors)).join()

def test_pool(): in_pool(lambda: 1 / 0)

def test_logged():
    in_pool(lambda: logging.getLogger("kilonova.sample").error("failed", exc_info=KeyError()))

@pytest.mark.parametrize("module", ["kilonova.sample", "library"])
def test_deprecated(module): warnings.warn_explicit("old", DeprecationWarning, "sample.py", 1, module)

@pytest.mark.background_errors
def test_on_purpose(): in_pool(lambda: 1 / 0)
"""
STEPPED_SAMPLES = """
import logging, os, socket, subprocess, threading, time
import pytest
from kilonova.core import clock
from kilonova.core.concurrency import runtime
from tests.support.waiting import is_stepping, settle

def test_thread(): threading.Thread(target=int).start()
def test_process(): subprocess.run("true")
def test_shell(): os.system("true")
def test_socket(): socket.socket().close()
def test_sleep(): time.sleep(0.001)
def test_wait(): threading.Event().wait(0.001)

@pytest.fixture
def opened(): socket.socket().close()
def test_fixture(opened): pass

def test_caught():
    with pytest.raises(BaseException): time.sleep(0.001)

def test_logged():
    logging.setLogRecordFactory(logging.LogRecord)
    runtime.start("sample", lambda: logging.getLogger("kilonova.sample").error("failed", exc_info=KeyError()))
    settle()

def test_clock(): clock.sleep(86400)

@pytest.mark.slow
def test_slow(): time.sleep(0.001)

@pytest.fixture(scope="module")
def stepping(): return is_stepping()

@pytest.mark.also_with_threads
def test_both(stepping, variant): assert stepping == is_stepping() == (variant == "stepped")
"""


@pytest.fixture
def run_samples(pytester, monkeypatch):
    """A function that runs tests with some of our plugins, and returns the names of those that fail and that pass."""
    monkeypatch.setenv("KILONOVA_TEST_NO_SKIPS", "1")
    monkeypatch.setenv("PYTHONPATH", str(ROOT))

    def run(samples, plugins, *options):
        options += tuple(f"-ptests.support.{name}" for name in plugins)
        options += ("-c", ROOT / "pyproject.toml", "--rootdir", pytester.path, "-rA")
        result = pytester.runpytest_subprocess(*options, pytester.makepyfile(test_samples=samples))
        outcomes = re.findall(r"^(PASSED|FAILED|ERROR) \S+::test_(\S+)", result.stdout.str(), re.MULTILINE)
        failed = {name for outcome, name in outcomes if outcome != "PASSED"}
        return failed, {name for _, name in outcomes} - failed

    return run


@pytest.mark.integration
def test_a_stepped_test_fails_for_threads_processes_sockets_and_sleeps(run_samples):
    failed, passed = run_samples(STEPPED_SAMPLES, ("tiers", "stepping", "first_tier", "background_errors"))
    assert failed == {"thread", "process", "shell", "socket", "sleep", "wait", "fixture", "caught", "logged", "slow"}
    assert passed == {"clock", "both[stepped]", "both[threads]"}


@pytest.mark.integration
def test_a_test_fails_for_timeouts_skips_and_exceptions_in_threads(run_samples):
    failed, passed = run_samples(SAMPLES, ("tiers", "background_errors"), "--tier", "fast")
    assert failed == {
        "hangs",
        "skips",
        "bare_thread",
        "supervised_thread",
        "pool",
        "logged",
        "deprecated[kilonova.sample]",
    }
    assert passed == {"plain", "kinds[sqlite]", "on_purpose", "deprecated[library]"}


@pytest.mark.parametrize(
    ("lines", "message"),
    [
        (["a.py::test_a"], "has no reason"),
        (["a.py  # all of them"], "not the node id of one test"),
        ([f"a.py::test_{number}  # a race" for number in range(11)], "at most 10"),
    ],
)
def test_a_quarantine_list_that_breaks_its_rules_is_refused(tmp_path, lines, message):
    (tmp_path / "list").write_text("\n".join(lines))
    with pytest.raises(pytest.UsageError, match=message):
        tiers.read_quarantine(tmp_path / "list")


def test_a_quarantined_test_is_in_the_last_tier(request, tmp_path):
    (tmp_path / "list").write_text(f"# a comment\n\n{request.node.nodeid}  # a race\n")
    assert tiers.tier_of(request.node, {}) == "fast"
    assert tiers.tier_of(request.node, tiers.read_quarantine(tmp_path / "list")) == "full"


def test_a_wait_that_times_out_names_its_condition_and_the_last_value():
    servers = []
    with pytest.raises(AssertionError, match=r"(?s)still \[\] after 0 s.*lambda: servers"):
        wait_until(lambda: servers, 0)


def test_only_a_higher_count_or_a_missing_row_fails(tmp_path):
    (tmp_path / "table").write_text("# columns\nboot | 5 | 2\n")
    tables.check_counts(tmp_path / "table", "boot", (4, 2), ())
    for name in ("boot", "other"):
        with pytest.raises(AssertionError, match="make tables"):
            tables.check_counts(tmp_path / "table", name, (4, 3), ())


def test_a_test_belongs_to_the_closest_part_that_provides_its_needs():
    assert find_parts("tests/suites/interop/test_a.py", "full", "") == {"interop"}
    assert find_parts("tests/contract/clients/test_shares.py", "fast", "") == {"test", "openstack-shares"}
    assert find_parts("tests/attacks/test_a.py", "full", "ceph") == set()
    assert all((ROOT / path).exists() for part in PARTS.values() for path in (*part.paths, *part.repeats))
    second_tier = [part for part in PARTS.values() if "integration" in part.tiers]
    assert [part.name for part in second_tier if "ci" not in part.groups] == ["guests-system"]


@pytest.mark.integration
def test_a_part_that_is_named_like_a_directory_finds_its_tests():
    assert run_parts.list_test_modules(PARTS["examples"]) == {"tests/suites/test_examples.py"}


@pytest.mark.integration
def test_a_part_with_a_cloud_finds_its_tests_before_that_runs(monkeypatch):
    monkeypatch.delenv("OS_PASSWORD", raising=False)
    assert run_parts.list_test_modules(PARTS["openstack-fencing"]) == {"tests/openstack/test_high_availability.py"}


def test_parts_overlap_only_within_the_cores_and_without_a_common_lock():
    servers, chaos, guests, slow = (PARTS[name] for name in ("servers", "chaos-fixed", "guests", "slow"))
    assert run_parts.find_next([chaos, guests], [servers], 3) is guests
    assert run_parts.find_next([guests], [servers], 2) is None
    assert run_parts.find_next([slow, guests], [servers], 8) is None
    assert run_parts.find_next([guests], [slow], 8) is None


@pytest.mark.integration
def test_parts_go_on_after_a_failure_and_resume_until_one_of_their_files_changes(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    subprocess.run(["git", "init", "-q"], check=True)
    Path(".gitignore").write_text("ran\nrepaired\nbuild\n")
    Path(".venv/.dev").mkdir(parents=True)
    Path("tests/unit").mkdir(parents=True)
    bad = Part("bad", "", 1, command="echo bad >>ran; test -e repaired", reads=["bad.md"])
    good = Part("good", "", 1, command="echo good >>ran", cores=1)
    monkeypatch.setattr(run_parts, "PARTS", {"bad": bad, "good": good})
    monkeypatch.setattr(run_parts, "list_test_modules", lambda part: set(map(str, Path().rglob(f"*{part.name}.py"))))

    def run(changed):
        Path(changed).touch()
        Path("ran").write_text("")
        return run_parts.main(["--full", "full"]), Path("ran").read_text().split()

    assert run("Makefile") == (1, ["bad", "good"])
    assert run("repaired") == (0, ["bad"])
    assert run("other.md") == (0, [])
    assert run("bad.md") == (0, ["bad"])
    assert run("tests/unit/test_good.py") == (0, ["good"])
    assert run("source.py") == (0, ["bad", "good"])
