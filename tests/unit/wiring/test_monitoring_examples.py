"""The alert rules, the dashboard and the manual name only metrics and labels that exist, and promtool accepts them."""

import re
import subprocess

import pytest
import yaml

from kilonova.wiring.metrics import TABLES
from tests.support.monitoring import EXAMPLES, list_dashboard_targets, list_rules, require_program

TARGET_LABELS = {"job", "instance"}
KEYWORDS = {"or", "and", "unless", "offset", "bool"}


def list_series():
    """Return the labels of each series that Prometheus has after a scrape."""
    series = {"up": set(), "process_resident_memory_bytes": set()}
    for metric in (metric for table in TABLES.values() for metric in table):
        suffixes = {"_count": (), "_sum": (), "_bucket": ("le",)} if metric.kind == "histogram" else {"": ()}
        series |= {metric.name + suffix: {*metric.labels, *more} for suffix, more in suffixes.items()}
    return series


def find_unknown_names(query, template=""):
    """Return the metrics of a query that do not exist, and the labels of it and its template that they lack."""
    text = re.sub(r'"[^"]*"|\[[^]]*]', "", query)
    grouping = r"\b(?:by|without|on|ignoring)\s*\(([^)]*)\)"
    labels = set(re.findall(r"\w+", " ".join(re.findall(grouping, text))))
    labels |= set(re.findall(r"{{\s*(?:\$labels\.)?(\w+)\s*}}", template))
    series, unknown = list_series(), set()
    selectors = re.findall(r"\b([a-zA-Z_][\w:]*)\b(?!\s*\()(?:{([^}]*)})?", re.sub(grouping, "", text))
    assert selectors, query
    for name, matchers in selectors:
        if name in series:
            unknown |= (labels | set(re.findall(r"\w+", matchers))) - series[name] - TARGET_LABELS
        elif name not in KEYWORDS:
            unknown.add(name)
    return unknown


@pytest.mark.parametrize(
    ("query", "template", "unknown"),
    [
        ("sum(rate(kilonova_guests_total[5m])) > 0", "", {"kilonova_guests_total"}),
        ("kilonova_http_request_seconds", "", {"kilonova_http_request_seconds"}),
        ('max by (zone) (kilonova_hosts{colour="red", state="up"})', "", {"zone", "colour"}),
        ("kilonova_ready == 0", "{{ $labels.cell }} {{process}} {{host}}", {"cell", "host"}),
    ],
)
def test_unknown_metrics_and_labels_are_found(query, template, unknown):
    assert find_unknown_names(query, template) == unknown


def test_the_rules_and_the_dashboard_name_only_metrics_and_labels_that_exist():
    queries = [(rule["expr"], rule["annotations"]["summary"]) for rule in list_rules()]
    queries += [(target["expr"], target.get("legendFormat", "")) for target in list_dashboard_targets()]
    assert {query: unknown for query, template in queries if (unknown := find_unknown_names(query, template))} == {}


def test_the_manual_names_only_metrics_that_exist():
    page = (EXAMPLES.parents[1] / "docs/admin/monitoring.md").read_text()
    assert set(re.findall(r"kilonova_\w+", page)) - list_series().keys() == set()


def test_each_alert_has_a_case_in_which_it_fires_and_one_in_which_it_does_not():
    tests = yaml.safe_load((EXAMPLES / "alerts-test.yml").read_text())["tests"]
    cases = {(case["alertname"], "exp_alerts" in case) for test in tests for case in test["alert_rule_test"]}
    assert cases == {(rule["alert"], fires) for rule in list_rules() for fires in (True, False)}


@pytest.mark.integration
@pytest.mark.parametrize(
    "words", ["check config prometheus.yml", "check rules alerts.yml", "test rules alerts-test.yml"]
)
def test_promtool_accepts_the_examples(words):
    done = subprocess.run([require_program("promtool"), *words.split()], cwd=EXAMPLES, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
