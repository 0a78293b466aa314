"""Decodes new struct types in several threads at once, as a starting service does. msgspec before 0.23 crashes."""

import sys
from concurrent.futures import ThreadPoolExecutor
from threading import Barrier

import msgspec

THREADS = 4


def decode(kind, barrier):
    barrier.wait()
    return msgspec.json.decode(b'{"f5": {"x": [1]}}', type=kind).f5.x


if __name__ == "__main__":
    sys.setswitchinterval(1e-6)
    with ThreadPoolExecutor(THREADS) as pool:
        for _ in range(400):
            inner = [msgspec.defstruct("Inner", [("x", "list[int] | None", None)]) for _ in range(6)]
            outer = msgspec.defstruct("Outer", [(f"f{n}", one | None, None) for n, one in enumerate(inner)])
            assert list(pool.map(decode, [outer] * THREADS, [Barrier(THREADS)] * THREADS)) == [[1]] * THREADS
