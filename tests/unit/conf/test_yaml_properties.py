"""Any text is read or refused with file, line and cause, in linear time, by every reader of YAML files."""

import re
import sys
from pathlib import Path

import pytest
import yaml
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from kilonova.agent import provider_config
from kilonova.cmd.support import credentials
from kilonova.conf import cloud_file, fencing_file
from kilonova.conf.errors import ConfigError
from kilonova.core import yaml_documents
from kilonova.core.errors import KilonovaError
from kilonova.core.text_files import FileInvalid
from kilonova.http import policy_files

EXAMPLES = Path(__file__).parents[3] / "examples"
REFUSALS = (FileInvalid, KilonovaError, ConfigError)
PIECES = (
    *":-[]{},#&*!|>'\"%@`?\t\n\r \\\x01\x85\u00a0\u2028\ufeff",
    *("&a ", "*a", "<<: ", "<<: *a", "---\n", "%YAML 9.9\n", "%TAG ! !\n", "null", "-1", "1e999", "4G"),
    *("9" * 40, "{host}", "!%ff "),
    *("!!int ", "!!float ", "!!bool ", "!!timestamp ", "!!binary ", "!!set ", "!!omap ", "!!null ", "!!merge "),
    *('"\\UFFFFFFFF"', '"\\U00110000"', '"\\ud800"', '"\\0"', "2001-13-45", "0x_", "="),
)  # fmt: skip
WORDS = st.text(st.characters(categories=("L", "N", "P", "S")), min_size=1, max_size=12) | st.sampled_from(
    ("no", "null", "~", "010", "1.10", "a: b", "- a", "<<", "2001-01-01")
)
with_file = settings(max_examples=60, suppress_health_check=list(HealthCheck))


def read_policy(path):
    policy_files.check([(str(path), 0, 0)], (), (), ())


def read_providers(path):
    provider_config.load_directory(path.parent)


def read_clouds(path):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("OS_CLIENT_CONFIG_FILE", str(path))
        credentials._load_client_config()


def explain(read, path, text):
    """Return the reason for which a reader refuses a text, or None."""
    path.write_text(text, encoding="utf-8")
    path.chmod(0o600)
    try:
        read(path)
    except REFUSALS as error:
        return str(error)
    return None


@st.composite
def damage(draw, text):
    for _ in range(draw(st.integers(1, 3))):
        places = [found.end() for found in re.finditer(r"[\s\[{]", text)]
        start = draw(st.sampled_from(places) | st.integers(0, len(text)))
        text = text[:start] + draw(st.sampled_from(("", *PIECES))) + text[start + draw(st.integers(0, 6)) :]
    return text


@pytest.mark.slow(sample=2)
@pytest.mark.parametrize(
    ("read", "example"),
    [(fencing_file.load, "config/fencing.yaml"), (cloud_file.read, "cloud.yaml"), (yaml_documents.read, "cloud.yaml")],
)
@settings(with_file, max_examples=120)
@given(data=st.data())
def test_a_damaged_file_is_read_or_refused_with_its_line(tmp_path, read, example, data):
    text = data.draw(damage((EXAMPLES / example).read_text()) | st.lists(st.sampled_from(PIECES)).map("".join))
    if said := explain(read, path := tmp_path / "f.yaml", text):
        found = re.fullmatch(rf"(?s){re.escape(str(path))}(?::(\d+): \w.+|: the file is empty)", said)
        assert found, said
        assert int(found[1] or 1) <= len(text.splitlines()) + 1
        assert "BMC_PASSWORD" not in said.partition(" (host ")[0]
        said.encode()


@with_file
@given(WORDS, WORDS, st.integers(1, 2**31 - 1), st.booleans(), st.booleans())
def test_a_cloud_file_gives_the_values_that_were_written(name, other, number, flag, in_one_line):
    document = {
        "region": name,
        "flavors": [{"name": name, "vcpus": number, "ram": number, "disk": 0, "extra_specs": {other: name}}],
        "security_groups": [{"name": other, "stateful": flag, "tags": [name], "rules": [{"remote_group": name}]}],
    }
    cloud = cloud_file.parse("f", yaml.safe_dump(document, default_flow_style=in_one_line, allow_unicode=flag)).declared
    (flavor,), (group,) = cloud.flavors, cloud.security_groups
    assert (cloud.region, flavor.name, flavor.ram, flavor.extra_specs) == (name, name, number, {other: name})
    assert (group.name, group.stateful, group.tags, group.rules[0].remote_group) == (other, flag, (name,), name)


@with_file
@given(password=WORDS.filter(lambda word: "{" not in word), in_one_line=st.booleans())
def test_a_fencing_file_gives_the_password_that_was_written(tmp_path, password, in_one_line):
    document = {"hosts": [{"name": "a", "fence": [{"agent": "fence_x", "options": {"password": password}}]}]}
    (path := tmp_path / "f.yaml").write_text(yaml.safe_dump(document, default_flow_style=in_one_line))
    assert fencing_file.load(path).find("a").fence[0].options == {"password": password}


def chain(form, length):
    """Return a list in whose items the alias of the one before takes the place of each `*`."""
    return "[&a0 {}" + "".join(f", &a{n + 1} {form.replace('*', f'*a{n}')}" for n in range(length)) + "]"


@pytest.mark.slow(sample=3)
@pytest.mark.parametrize("read", [cloud_file.read, fencing_file.load, read_policy, read_providers, read_clouds])
@pytest.mark.parametrize(
    ("value", "cause"),
    [
        ('["\\UFFFFFFFF"]', "escape is too large"),
        ('{"a\\ud800": 1}', "no valid character"),
        ("[" * 5000, "levels deep"),
        (chain("[*]", 100), "levels deep"),
        (chain("{<<: [*, *, *, *]}", 20), "aliases stand for more than"),
        (f"[&a {'x' * 20_000}{', *a' * 600}]", "aliases stand for more than"),
        ("&a [*a]", "an alias is inside"),
    ],
    ids=["escape", "surrogate", "brackets", "nested aliases", "merges", "long text", "cycle"],
)
def test_every_reader_refuses_what_would_crash_or_hang_the_parser(tmp_path, read, value, cause):
    said = explain(read, tmp_path / "f.yaml", f"# first\nhosts: {value}\n")
    assert re.search(rf"f\.yaml:2\b.*{cause}", said), said


@pytest.mark.parametrize("value", ["!!bool x", "!!int ''", "!!timestamp x", "2001-13-45", "1" + ":0" * 600, "{[]: 1}"])
def test_a_value_that_python_cannot_hold_is_refused_with_its_line(tmp_path, value):
    assert "f.yaml:2: this is not valid YAML" in explain(yaml_documents.read, tmp_path / "f.yaml", f"a: 1\nb: {value}")


def test_a_fencing_file_cannot_name_a_host_twice_in_one_line(tmp_path):
    assert "already in line 1" in explain(fencing_file.load, tmp_path / "f.yaml", "hosts: [name: a, name: a]")


def count_lines_run(function):
    count, previous = 0, sys.gettrace()

    def trace(*_):
        nonlocal count
        count += 1
        return trace

    sys.settrace(trace)
    try:
        function()
    finally:
        sys.settrace(previous)
    return count


@pytest.mark.slow
@pytest.mark.parametrize("read", [cloud_file.read, fencing_file.load])
@pytest.mark.parametrize(
    "build",
    [
        lambda n: f"hosts: [{', '.join(f'name: h{i}' for i in range(n))}]",
        lambda n: f"hosts: [&a {{name: a}}, {{<<: [{'*a, ' * n}]}}]",
        lambda n: "hosts: " + "[" * 20 * n,
    ],
    ids=["hosts", "merges", "brackets"],
)
def test_four_times_the_text_takes_at_most_five_times_the_work(tmp_path, read, build):
    explain(read, path := tmp_path / "f.yaml", build(1))
    small, large = (count_lines_run(lambda n=n: explain(read, path, build(n))) for n in (60, 240))
    assert large < 5 * small
