"""The garbage collector's settings for processes that serve requests."""

from __future__ import annotations

import gc


def tune() -> None:
    """Exclude the objects of the start-up from garbage collection, and collect less often. Call it once loaded.

    Reference counts free nearly all objects of a request. With Python's defaults, the search for cycles takes up to a
    fifth of the time of a busy process, and pauses it.
    """
    gc.freeze()
    gc.set_threshold(20_000, 20, 20)
    gc.enable()
