"""Pre-caches images on the agent's hosts, one at a time in the background.

Caching is only an optimization, so requests are dropped while the agent stops or the queue is full.
"""

from __future__ import annotations

import logging
import threading

from kilonova.bus.calls import CacheImages, CachingProgress
from kilonova.core.concurrency.background_queue import BackgroundQueue
from kilonova.core.errors import KilonovaError
from kilonova.virt.driver import Driver, ImageCache, need, offers

LOG = logging.getLogger(__name__)

_MAX_QUEUED = 10_000  # images, counted for each host
_MAX_REMEMBERED = 100  # requests

_Results = dict[tuple[str, str], bool]
"""Whether a host has an image, by host and image, once that is known."""


class ImagePrecacher:
    """A thread-safe queue of images to pre-cache. Its worker thread starts with the first request."""

    def __init__(self, driver: Driver) -> None:
        self._driver, self._lock = driver, threading.Lock()
        self._started, self._stopping = False, False
        self._results: dict[str, _Results] = {}  # by the request's id
        self._queue: BackgroundQueue[tuple[str, str, _Results]] = BackgroundQueue(
            "image-caching",
            self._load,
            max_queued=_MAX_QUEUED,
            batch_size=1,
            drop_warning="%d images were not cached on hosts",
        )

    def load(self, request: CacheImages) -> _Results:
        """Queue each requested image for download to each requested host, unless the request is a repetition."""
        downloads = [(host, image) for image in request.images for host in request.hosts]
        if not offers(self._driver, ImageCache):
            LOG.warning("The %s driver cannot cache images, which an administrator has asked for", self._driver.name)
            return dict.fromkeys(downloads, False)
        with self._lock:
            if self._stopping or request.id in self._results:
                return self._results.get(request.id, {})
            if not self._started:
                self._queue.start()
                self._started = True
            results: _Results = {}
            if request.id:
                self._results = dict([*self._results.items(), (request.id, results)][-_MAX_REMEMBERED:])
        for host, image in downloads:
            if not self._queue.add((host, image, results)):
                results[host, image] = False
        return results

    def get_progress(self, request: CacheImages) -> CachingProgress:
        """Return the results of the hosts that have finished. A request that was lost, as in a restart, is queued."""
        results, images = self.load(request), request.images
        finished = (host for host in request.hosts if all((host, image) in results for image in images))
        return CachingProgress({host: tuple(each for each in images if not results[host, each]) for host in finished})

    def stop(self) -> None:
        """Stop the worker and drop the queued downloads."""
        with self._lock:
            self._stopping = True
        self._queue.stop()

    def _load(self, batch: list[tuple[str, str, _Results]]) -> int:
        done = 0
        for host, image, results in batch:
            if self._stopping:
                break
            try:
                need(self._driver, ImageCache).cache_image(host, image)
                results[host, image] = True
                done += 1
            except KilonovaError as error:
                LOG.warning("Image %s could not be cached on %s: %s", image, host, error.text)
            finally:
                results.setdefault((host, image), False)
        return done
