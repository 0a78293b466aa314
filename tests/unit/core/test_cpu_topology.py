"""The preferred and maximum numbers of sockets, cores and threads, from a flavor and an image."""

from __future__ import annotations

import pytest

from kilonova.core.numa.cpu_topology import get_constraints
from kilonova.core.numa.guest_topology import TopologyInvalid

ANY = 65536


@pytest.mark.parametrize(
    ("flavor", "image", "preferred", "limits"),
    [
        ({}, {}, (0, 0, 0), (ANY, ANY, ANY)),
        ({"hw:cpu_sockets": "2", "hw:cpu_cores": "4"}, {"hw_cpu_threads": "0"}, (2, 4, 0), (ANY, ANY, ANY)),
        ({"hw:cpu_sockets": "2", "hw:cpu_cores": "4"}, {"hw_cpu_threads": "2"}, (0, 0, 2), (ANY, ANY, ANY)),
        ({"hw:cpu_max_cores": "4", "hw:cpu_max_threads": "2"}, {"hw_cpu_max_cores": "2"}, (0, 0, 0), (ANY, 2, 2)),
        ({"hw:cpu_sockets": "2", "hw:cpu_cores": "4"}, {"hw_cpu_max_cores": "2"}, (0, 0, 0), (ANY, 2, ANY)),
    ],
)
def test_the_image_takes_precedence_within_the_flavors_limits(flavor, image, preferred, limits) -> None:
    assert get_constraints(flavor, image) == (preferred, limits)


@pytest.mark.parametrize(
    ("flavor", "image", "words"),
    [
        ({"hw:cpu_max_cores": "2"}, {"hw_cpu_max_cores": "4"}, "hw_cpu_max_cores 4 is above the limit of 2 cores"),
        ({"hw:cpu_max_sockets": "2"}, {"hw_cpu_sockets": "4"}, "hw_cpu_sockets 4 is above the limit of 2 sockets"),
        ({}, {"hw_cpu_threads": "2", "hw_cpu_max_threads": "1"}, "hw_cpu_threads 2 is above"),
        ({"hw:cpu_cores": "two"}, {}, "hw:cpu_cores is 'two'"),
    ],
)
def test_an_exceeded_limit_or_an_invalid_number_is_refused(flavor, image, words) -> None:
    with pytest.raises(TopologyInvalid, match=words):
        get_constraints(flavor, image)
