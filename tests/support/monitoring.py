"""Requests to the monitoring endpoints of processes, and the queries of the files in examples/monitoring."""

import json
import shutil
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

import pytest
import yaml

EXAMPLES = Path(__file__).parents[2] / "examples/monitoring"


def fetch(port, path):
    """Return the status and the text of a GET to a port of the loopback address; status 0 if nobody listens."""
    try:
        with build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{port}{path}", timeout=30) as response:
            return response.status, response.read().decode()
    except HTTPError as error:
        with error:
            return error.code, error.read().decode()
    except OSError:
        return 0, ""


def list_failed_checks(port):
    """Return the status of /readyz, and the cause of each check that fails."""
    status, text = fetch(port, "/readyz")
    return status, {name: cause for name, cause in json.loads(text)["checks"].items() if cause != "ok"}


def list_rules():
    """Return the alert rules."""
    return [
        rule for group in yaml.safe_load((EXAMPLES / "alerts.yml").read_text())["groups"] for rule in group["rules"]
    ]


def list_dashboard_targets():
    """Return the queries of all panels of the dashboard."""
    panels = json.loads((EXAMPLES / "grafana-dashboard.json").read_text())["panels"]
    return [target for panel in panels if panel["type"] != "row" for target in panel["targets"]]


def require_program(name):
    """Return the path of a program of the package prometheus, or skip the test."""
    return shutil.which(name) or pytest.skip(f"{name} is not installed")
