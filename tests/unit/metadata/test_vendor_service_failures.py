"""How often an unreachable dynamic vendor data service is retried."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from kilonova.clients.rest import Body, FixedToken, RestClient, TransportError
from kilonova.core import clock
from kilonova.metadata.dynamic_vendor_data import VendorService, VendorServices
from tests.support.clock import AdjustableClock

SERVER = {"instance-id": "s"}


class FailingTransport:
    """A fake HTTP transport that fails until `up` is set."""

    def __init__(self) -> None:
        self.sent, self.up = 0, False

    def send(self, method: str, url: str, headers: Mapping[str, str], body: Body) -> tuple[int, dict[str, str], bytes]:
        self.sent += 1
        if not self.up:
            raise TransportError("time-out")
        return 200, {}, b"1"

    def open(
        self, method: str, url: str, headers: Mapping[str, str], body: Body
    ) -> tuple[int, dict[str, str], Iterator[bytes]]:
        raise AssertionError("no stream is needed")


def test_one_guest_in_ten_seconds_tries_a_service_that_has_failed_three_times() -> None:
    line, time = FailingTransport(), AdjustableClock()
    service = VendorService("v", RestClient("v", "http://v", line, FixedToken("t")), "/")
    with clock.use(time):
        for _ in range(9):
            assert VendorServices([service]).fetch(SERVER) == {"v": {}}
        assert line.sent == 4
        line.up = True
        assert VendorServices([service]).fetch(SERVER) == {"v": {}}, "it is not asked"
        time.seconds += 11
        assert [VendorServices([service]).fetch(SERVER) for _ in range(2)] == [{"v": 1}] * 2
    assert line.sent == 6
