"""Measures when work resumes: an administrator creates a server on each host, again and again until one runs."""

import time
from concurrent.futures import ThreadPoolExecutor

from tests.failover.region import PROBE_FLAVOR
from tests.support.resources import image, network

RESUMES_WITHIN = 150.0  # seconds


class Probe:
    def __init__(self, region):
        self._admin = region.login("admin", "admin").at("2.96")
        self._server = {"name": "probe", "flavorRef": PROBE_FLAVOR["id"], "imageRef": image(self._admin)}
        self._server["networks"] = [{"uuid": network(self._admin, "public")}]

    def measure(self, hosts):
        """Return the seconds until a new server has run on each host, or None if that takes too long."""
        began = time.monotonic()
        with ThreadPoolExecutor(len(hosts)) as pool:
            ends = list(pool.map(lambda host: self._boot(host.name, began + RESUMES_WITHIN), hosts))
        return None if None in ends else max(ends) - began

    def _boot(self, host, deadline):
        path = None
        while time.monotonic() < deadline:
            if path is None:
                response = self._admin.request("POST", "/servers", {"server": self._server | {"host": host}})
                path = f"/servers/{response.body['server']['id']}" if response.status == 202 else None
            elif (response := self._admin.request("GET", path)).status == 200:
                status, now = response.body["server"]["status"], time.monotonic()
                if status in ("ACTIVE", "ERROR"):
                    self._admin.request("DELETE", path)
                    path = None
                if status == "ACTIVE":
                    return now
            time.sleep(0.5 if path else 2)
        return None
