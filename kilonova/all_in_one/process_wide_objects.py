"""Configuration and policy objects shared by all clouds of a process: expensive to build, and stateless."""

from __future__ import annotations

import gc
import threading
from functools import cached_property
from typing import Any, Final

from kilonova.core import lazy_imports
from kilonova.http.long_polling import TaskWaits
from kilonova.http.policy import Policy, load_compute_rules
from kilonova.placement import app as placement
from kilonova.placement import policy as placement_policy

with lazy_imports.postpone():
    from kilonova.api.scheduler import app as scheduler_api
    from kilonova.api.scheduler import policy as scheduler_policy

_COLLECT_AFTER: Final = 8  # clouds


class SharedResources:
    """The configuration and policies that all clouds of a process share.

    waits: the HTTP server's registry of requests that wait for a task to end.
    """

    def __init__(self, conf: Any, placement_conf: Any, waits: TaskWaits | None) -> None:
        self.conf, self.placement_conf, self.waits = conf, placement_conf, waits
        self._lock = threading.Lock()
        self._in_memory = self._discarded = 0  # clouds

    @cached_property
    def compute_policy(self) -> Policy:
        return Policy(load_compute_rules(), self.conf)

    @cached_property
    def placement_policy(self) -> Policy:
        return placement_policy.make_policy(placement.OPS, self.placement_conf)

    @cached_property
    def scheduler_policy(self) -> Policy:
        return scheduler_policy.make_policy(scheduler_api.OPS, self.conf)

    def record_assembled(self) -> None:
        """Count a newly assembled cloud, to decide when to collect garbage."""
        with self._lock:
            self._in_memory += 1

    def record_discarded(self) -> None:
        """Record that a cloud in this process was discarded, and run Python's garbage collector if it is due.

        Discarded clouds are long-lived reference cycles, which Python rarely collects by itself. A collection pauses
        the running clouds, so it runs only once half of the clouds in memory are discarded.
        """
        with self._lock:
            self._discarded += 1
            if self._discarded >= max(_COLLECT_AFTER, self._in_memory / 2):
                self._in_memory, self._discarded = max(0, self._in_memory - self._discarded), 0
                gc.collect()
