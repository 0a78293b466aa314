"""Records Compute API requests and responses, for `tests/suites/interop/nova_schemas.py`.

Where KILONOVA_TEST_EXCHANGES names a folder, each process of the tests writes a file there, with a line of JSON for
each exchange. `python -m tests.exchanges` is the `kilonova` command with this recording.
"""

from __future__ import annotations

import io
import json
import os
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, Final

from kilonova.cmd.main import script
from kilonova.http.app import App

FOLDER: Final = os.environ.get("KILONOVA_TEST_EXCHANGES")
COMMAND: Final = "tests.exchanges" if FOLDER else "kilonova.cmd.main"
"""The module with which tests start a cloud in another process."""
RECORDED: Final = (
    "tests/http/compute/", "tests/http/bad_input/", "tests/contract/roles/", "tests/scenario/",
    "tests/suites/test_schemathesis.py", "tests/suites/interop/",
)  # fmt: skip
"""The tests whose exchanges count. Others break the API on purpose, or need a body to stay unread."""
_PLAIN: Final = App.__call__


def record() -> None:
    """From now on, record the exchanges of all clouds in this process, if a folder is named."""
    if FOLDER:
        Path(FOLDER).mkdir(parents=True, exist_ok=True)
        App.__call__ = _recording


def _recording(self: App, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
    test = os.environ.get("PYTEST_CURRENT_TEST", "")
    if test and not test.startswith(RECORDED):
        return _PLAIN(self, environ, start_response)
    length = environ.get("CONTENT_LENGTH") or "0"
    if self.service.name != "compute" or not length.isdecimal() or "HTTP_TRANSFER_ENCODING" in environ:
        return _PLAIN(self, environ, start_response)
    request = environ["wsgi.input"].read(int(length))
    environ["wsgi.input"] = io.BytesIO(request)
    exchange = {
        "test": test,
        "legacy": self.service.relaxed,
        "method": environ["REQUEST_METHOD"],
        "path": environ["PATH_INFO"],
        "query": environ.get("QUERY_STRING", ""),
        "request": request.decode(errors="replace"),
    }

    def started(status: str, headers: list[tuple[str, str]]) -> Any:
        exchange.update(status=int(status[:3]), headers=headers)
        return start_response(status, headers)

    response = b"".join(_PLAIN(self, environ, started))
    with open(f"{FOLDER}/{os.getpid()}.jsonl", "ab", buffering=0) as file:  # one write, so that threads do not mix
        file.write(json.dumps(exchange | {"response": response.decode()}).encode() + b"\n")
    return (response,)


if __name__ == "__main__":
    record()
    script()
