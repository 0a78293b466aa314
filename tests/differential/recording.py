"""The recording of Nova's normalized results, by the key of each case, and its replay against Kilonova."""

import json
import lzma
from functools import cache
from pathlib import Path

from tests.differential.compare import compare
from tests.differential.normalize import normalize
from tests.differential.session import NotificationSession, Session

FILE = Path(__file__).with_name("nova-34.json.xz")


@cache
def load():
    return json.loads(lzma.decompress(FILE.read_bytes()))


def save(results):
    FILE.write_bytes(lzma.compress(json.dumps(results, separators=(",", ":")).encode(), preset=9))
    load.cache_clear()


def replay(cloud, cases):
    """Run cases in a new project, and return the differences from the recording."""
    session, recorded = (NotificationSession if cloud.take_notifications else Session)(cloud), load()
    try:
        return [found for case in cases for found in compare(case, recorded[case.key], normalize(session.run(case)))]
    finally:
        session.clean()
