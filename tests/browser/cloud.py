"""A cloud of `kilonova up` in a process of its own, for a browser to look at."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import requests

from kilonova.webui import one_time_keys
from tests.support.cloud_process import CloudProcess

SECONDS = 60  # a busy machine is slow


class Cloud(CloudProcess):
    """A cloud whose APIs are called with the sessions of its web page."""

    def __init__(self, state_dir: Path) -> None:
        super().__init__(state_dir)
        self.http = requests.Session()
        self.http.trust_env = False
        self._tokens: dict[str, str] = {}

    def page_url(self) -> str:
        return one_time_keys.build_sign_in_url(self.state_dir, self.url)

    def session(self, user: str) -> Any:
        body = {"user": user, "password": self.password(user), "project": user}
        return self.http.post(f"{self.url}/page/sign-in/password", json=body).json()["session"]

    def call(self, method: str, path: str, body: Any = None, user: str = "admin") -> Any:
        """The body of a successful request for a path such as `compute/v2.1/servers`."""
        for _ in range(2):
            headers = {"X-Auth-Token": self._tokens.get(user, ""), "X-OpenStack-Nova-API-Version": "latest"}
            if user in self._tokens:
                response = self.http.request(method, f"{self.url}/{path.lstrip('/')}", json=body, headers=headers)
                if response.status_code != 401:
                    break
            self._tokens[user] = self.session(user)["token"]
        assert response.ok, response.text
        return response.json() if response.content else None

    def start_server(self, name: str, flavor: str = "m1.small", user: str = "demo", **fields: Any) -> str:
        """Ask for a server, and return its id at once. The field `hints` has scheduler hints."""
        flavors = {row["name"]: row["id"] for row in self.call("GET", "compute/v2.1/flavors")["flavors"]}
        image = self.call("GET", "image/v2/images?name=cirros-0.6.3-x86_64-disk")["images"][0]["id"]
        hints, networks = fields.pop("hints", {}), "auto" if user == "demo" else "none"
        server = {"name": name, "flavorRef": flavors[flavor], "imageRef": image, "networks": networks, **fields}
        body = {"server": server, "os:scheduler_hints": hints}
        return str(self.call("POST", "compute/v2.1/servers", body, user)["server"]["id"])

    def create_server(self, name: str, flavor: str = "m1.small", user: str = "demo", **fields: Any) -> str:
        """Create a server, and return its id when it is built or has failed."""
        return str(self.settled(self.start_server(name, flavor, user, **fields))["id"])

    def settled(self, server_id: str) -> Any:
        """A server, once no task is in progress on it."""
        deadline = time.monotonic() + SECONDS
        while True:
            server = self.call("GET", f"compute/v2.1/servers/{server_id}")["server"]
            if server["status"] != "BUILD" and not server["OS-EXT-STS:task_state"]:
                return server
            assert time.monotonic() < deadline, server
            time.sleep(0.05)


@contextmanager
def running(directory: Path, hosts: int, configuration: str = "") -> Iterator[Cloud]:
    """Start a cloud, and stop it afterwards."""
    cloud, file = Cloud(directory / "state"), directory / "kilonova.conf"
    file.write_text(f"[quota]\ninstances = -1\ncores = -1\nram = -1\nserver_group_members = -1\n{configuration}")
    with closing(cloud):
        cloud.start("--hosts", str(hosts), "--config-file", str(file))
        yield cloud
        cloud.run("down")
