"""The two clouds: Nova as `tests/openstack/cloud` starts it, and Kilonova in this process."""

import os
from collections.abc import Callable
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from unittest import mock

import requests

from tests.differential.notification_logs import NovaLogs, collect_from_kilonova
from tests.support.cloud import start_cloud
from tests.support.compute_client import BASE, PASSWORD

METADATA_SECRET = "laboratory"
CONFIG = f"""
[DEFAULT]
report_interval = 1
[neutron]
metadata_proxy_shared_secret = {METADATA_SECRET}
[api]
metadata_cache_expiration = 0
[simulated]
assume_guest_agent = true
"""
NOTIFICATIONS_CONFIG = """
[oslo_messaging_notifications]
driver = log
[notifications]
notification_format = both
notify_on_state_change = vm_and_task_state
bdms_in_notifications = true
include_share_mapping = true
"""


@dataclass(frozen=True)
class Cloud:
    """A cloud under test.

    send: a function (method, URL, headers, bytes or None) that returns the status, the headers and the body.
    endpoints: the URL of each service. `legacy` is the Compute API under /v2, and `root` its list of versions.
    poll_s: the time between two requests that wait for a state.
    take_notifications: a function that returns the notifications since its last call, once no more are due.
    """

    send: Callable
    endpoints: dict[str, str]
    admin_password: str
    poll_s: float
    take_notifications: Callable | None = None


def _build_endpoints(root, **others):
    return {"compute": f"{root}/v2.1", "legacy": f"{root}/v2", "root": root} | others


def connect_to_openstack():
    """Return the real services. This works only on the controller of their cloud."""
    session = requests.Session()
    session.trust_env = False
    session.headers.clear()
    state = Path(os.environ["KILONOVA_TEST_OPENSTACK"])

    def send(method, url, headers, body):
        if url == "lab/faults":
            return _change_fault(state / "fault.json", body)
        encoded = {name: value.encode() for name, value in headers.items()}
        response = session.request(
            method, url, headers=encoded, data=body, verify=os.environ["OS_CACERT"], allow_redirects=False, timeout=120
        )
        return response.status_code, response.headers, response.content

    endpoints = _build_endpoints(
        "http://controller:8774",
        lab="lab",
        metadata="http://controller:8775",
        identity=os.environ["OS_AUTH_URL"],
        image="http://controller:9292/v2",
        network="http://controller:9696/v2.0",
        volume="http://controller:8776/v3",
    )
    return Cloud(
        send, endpoints, os.environ["OS_PASSWORD"], poll_s=0.15, take_notifications=NovaLogs(state / "log").take
    )


def _change_fault(file, body):
    """Write the body of a request to the lab API for Nova's fake driver. Without a body, remove it."""
    if body is None:
        file.unlink(missing_ok=True)
        return 204, {}, b""
    file.write_bytes(body)
    return 201, {}, b""


@contextmanager
def start_kilonova(directory: Path, cloud_databases=None, config=""):
    """Run Kilonova with the hosts and networks that Nova's cloud has. It opens no socket."""
    ranges = {"private_cidr": "10.0.0.0/16", "public_cidr": "172.24.4.0/24"}
    with (
        mock.patch("socket.gethostname", return_value="controller"),  # the conductor's host
        start_cloud(directory, cloud_databases, hosts=3, config=CONFIG + config, **ranges) as cloud,
    ):
        endpoints = _build_endpoints(
            f"{BASE}/compute",
            lab=f"{BASE}/lab",
            metadata=f"{BASE}/metadata",
            identity=f"{BASE}/identity/v3",
            image=f"{BASE}/image/v2",
            network=f"{BASE}/networking/v2.0",
            volume=f"{BASE}/volume/v3",
        )
        yield Cloud(cloud.transport.send, endpoints, PASSWORD, poll_s=0.003)


@contextmanager
def start_kilonova_with_notifications(directory: Path, cloud_databases=None, config=NOTIFICATIONS_CONFIG):
    """Run Kilonova as `start_kilonova` does, with the notification options that Nova's cloud has."""
    with collect_from_kilonova() as take, start_kilonova(directory, cloud_databases, config) as cloud:
        yield replace(cloud, take_notifications=take)
