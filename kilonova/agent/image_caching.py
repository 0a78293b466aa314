"""Pre-caches images on the agent's hosts, one at a time in the background.

Caching is only an optimization, so requests are dropped while the agent stops or the queue is full.
"""

from __future__ import annotations

import logging
import threading

from kilonova.bus.calls import CacheImages
from kilonova.core.concurrency.background_queue import BackgroundQueue
from kilonova.core.errors import KilonovaError
from kilonova.virt.driver import Driver, ImageCache, need, offers

LOG = logging.getLogger(__name__)

_MAX_QUEUED = 10_000  # images, counted for each host


class ImagePrecacher:
    """A thread-safe queue of images to pre-cache. Its worker thread starts with the first request."""

    def __init__(self, driver: Driver) -> None:
        self._driver, self._lock = driver, threading.Lock()
        self._started, self._stopping = False, False
        self._queue: BackgroundQueue[tuple[str, str]] = BackgroundQueue(
            "image-caching",
            self._load,
            max_queued=_MAX_QUEUED,
            batch_size=1,
            drop_warning="%d images were not cached on hosts",
        )

    def load(self, request: CacheImages) -> None:
        """Queue each requested image for download to each requested host."""
        if not offers(self._driver, ImageCache):
            LOG.warning("The %s driver cannot cache images, which an administrator has asked for", self._driver.name)
            return
        with self._lock:
            if self._stopping:
                return
            if not self._started:
                self._queue.start()
                self._started = True
        for image in request.images:
            for host in request.hosts:
                self._queue.add((host, image))

    def stop(self) -> None:
        """Stop the worker and drop the queued downloads."""
        with self._lock:
            self._stopping = True
        self._queue.stop()

    def _load(self, batch: list[tuple[str, str]]) -> int:
        done = 0
        for host, image in batch:
            if self._stopping:
                break
            try:
                need(self._driver, ImageCache).cache_image(host, image)
                done += 1
            except KilonovaError as error:
                LOG.warning("Image %s could not be cached on %s: %s", image, host, error.text)
        return done
