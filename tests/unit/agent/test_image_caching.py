"""An agent reports which images its hosts have failed to pre-cache."""

import threading
from unittest import mock

import pytest

from kilonova.agent.image_caching import ImagePrecacher
from kilonova.bus.calls import CacheImages
from kilonova.virt.driver import GuestFailed
from kilonova.virt.simulated.driver import SimulatedDriver
from tests.support.waiting import wait_until


@pytest.mark.integration
def test_a_repeated_request_downloads_nothing_and_reports_the_hosts_that_have_finished(tmp_path):
    released, downloads = threading.Event(), []

    def cache_image(host, image):
        downloads.append((host, image))
        if (host, image) == ("h2", "b"):
            released.wait(60)
            raise GuestFailed("The disk is full.")

    driver, request = SimulatedDriver(str(tmp_path / "guests.db")), CacheImages(("h1", "h2"), ("a", "b"), "id")
    precacher = ImagePrecacher(driver)
    with mock.patch.object(driver, "cache_image", cache_image):
        wait_until(lambda: precacher.get_progress(request).failed == {"h1": ()})
        released.set()
        wait_until(lambda: precacher.get_progress(request).failed == {"h1": (), "h2": ("b",)})
        precacher.stop()
    driver.close()
    assert len(downloads) == 4
