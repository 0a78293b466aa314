"""The harness with which the conformance suite tests a driver, and the type of its rules."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import msgspec

from kilonova.bus.guest import Disk, GuestSpec, Image, Share, Vif
from kilonova.core import states
from kilonova.virt.driver import (
    Driver,
    Lifecycle,
    need,
    offers,
)


class NotTried(Exception):
    """The rule does not apply; the words say why."""


@dataclass(frozen=True, slots=True)
class Bench:
    """A driver and what the rules try it with.

    guest: makes the spec of a new guest that boots within `patience` seconds. reopen: answers a second driver object on
    the same hypervisor and closes nothing, as after a kill of the agent. disk, vif, share, rescue_image: things that
    exist and may be attached. moved_disk: the same volume as `disk`, in another place. pinned: a spec with a
    numa_topology or pci_devices. shut_down: has a guest shut down by itself. peer: another host, with its driver.
    empty_image: makes a record without data in the image service of the driver's `Sources`, and answers its id.
    booted: waits until a guest that was started can take orders.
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
        """The driver's lifecycle, which nearly every rule uses."""
        return need(self.driver, Lifecycle)

    def started(self, **changes: Any) -> GuestSpec:
        """Return a new guest that runs."""
        spec = msgspec.structs.replace(self.guest(), **changes)
        reached = self.lifecycle.start(self.host, spec)
        assert reached.power_state == states.RUNNING, f"the started guest is {reached}"
        self.booted(spec.uuid)
        return spec

    def clean(self, spec: GuestSpec) -> None:
        """Remove a guest and prove that it is gone."""
        self.lifecycle.remove(self.host, spec.uuid, spec.disks)
        assert spec.uuid not in {guest.server for guest in self.lifecycle.guests(self.host)}, (
            "the removed guest is there"
        )


@dataclass(frozen=True, slots=True)
class Rule:
    """One rule: the protocol that it is about, and the fields of the bench that it needs."""

    name: str
    protocol: Callable[..., Any]
    needs: tuple[str, ...]
    run: Callable[[Bench], None]

    def check(self, bench: Bench) -> None:
        """AssertionError when the driver breaks the rule; NotTried."""
        if not offers(bench.driver, self.protocol):
            raise NotTried(f"the {bench.driver.name} driver does not offer {self.protocol.__name__}")
        for name in self.needs:
            if getattr(bench, name) is None:
                raise NotTried(f"the bench has no {name}")
        self.run(bench)


def refused(call: Callable[[], object], error: type[Exception]) -> bool:
    """Return whether the call raises the error."""
    try:
        call()
    except error:
        return True
    return False
