"""The harness with which the conformance suite tests a driver, and the type of its rules."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgspec

from kilonova.bus.guest import Disk, GuestSpec, Image, Share, Vif
from kilonova.core import states
from kilonova.core.data_classes import dataclass
from kilonova.virt.driver import (
    Driver,
    Lifecycle,
    need,
    offers,
)


class Skipped(Exception):
    """The conformance rule does not apply to this driver; the message gives the reason."""


@dataclass(frozen=True, slots=True)
class DriverHarness:
    """A hypervisor driver under test, and the fixtures that the conformance rules need.

    guest: builds the spec of a new guest that boots within `patience` seconds.
    booted: waits until a started guest has booted.
    shut_down: makes a guest shut down from inside.
    pinned: a guest spec with a NUMA topology or PCI devices.

    disk, vif, share, rescue_image: existing resources that may be attached.
    moved_disk: the same volume as `disk` at another location.
    empty_image: creates an image without data in the driver's image service, and returns its id.

    peer: a second host and its driver.

    reopen: returns a second driver object for the same hypervisor without closing the first, as after a crash of the
    compute agent.
    """

    driver: Driver
    host: str
    guest: Callable[[], GuestSpec]
    reopen: Callable[[], Driver] | None = None
    disk: Disk | None = None
    moved_disk: Disk | None = None
    vif: Vif | None = None
    share: Share | None = None
    rescue_image: Image | None = None
    empty_image: Callable[[], str] | None = None
    pinned: GuestSpec | None = None
    shut_down: Callable[[str], object] | None = None
    patience: float = 10.0
    peer: tuple[Driver, str] | None = None
    booted: Callable[[str], object] = lambda server: None

    @property
    def lifecycle(self) -> Lifecycle:
        """The driver as its `Lifecycle` protocol (start, remove, power), which nearly every conformance rule uses."""
        return need(self.driver, Lifecycle)

    def started(self, **changes: Any) -> GuestSpec:
        """Start a new guest and return its spec. `changes` replaces fields of the default spec."""
        spec = msgspec.structs.replace(self.guest(), **changes)
        reached = self.lifecycle.start(self.host, spec)
        assert reached.power_state == states.RUNNING, f"the started guest is {reached}"
        self.booted(spec.uuid)
        return spec

    def clean(self, spec: GuestSpec) -> None:
        """Remove a guest and assert that the driver no longer lists it."""
        self.lifecycle.remove(self.host, spec.uuid, spec.disks)
        assert spec.uuid not in {guest.server for guest in self.lifecycle.guests(self.host)}, (
            "the removed guest is there"
        )


@dataclass(frozen=True, slots=True)
class Rule:
    """A conformance rule, with the protocol that it tests and the harness fields that it needs."""

    name: str
    protocol: Callable[..., Any]
    needs: tuple[str, ...]
    run: Callable[[DriverHarness], None]

    def check(self, bench: DriverHarness) -> None:
        """Run the rule. Raises AssertionError if the driver violates it, and Skipped if it does not apply."""
        if not offers(bench.driver, self.protocol):
            raise Skipped(f"the {bench.driver.name} driver does not offer {self.protocol.__name__}")
        for name in self.needs:
            if getattr(bench, name) is None:
                raise Skipped(f"the bench has no {name}")
        self.run(bench)


def raises(call: Callable[[], object], error: type[Exception]) -> bool:
    """Return whether `call` raises an exception of the given class."""
    try:
        call()
    except error:
        return True
    return False
