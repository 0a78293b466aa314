"""A fake dynamic vendor data service that listens on a real socket and records its requests."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from kilonova.conf.load import load
from kilonova.core import json
from kilonova.http.server.settings import ServerSettings
from kilonova.metadata import settings
from kilonova.metadata.settings import MetadataSettings
from tests.support.fake_port import serve_app


@dataclass
class VendorService:
    """A fake vendor data service, as a WSGI application.

    answer: status and body of the response. open: clear it to block requests. asked, tokens: the bodies and tokens of
    the requests so far.
    """

    port: int = 0
    answer: tuple[str, bytes] = ("200 OK", b'{"role": "web"}')
    open: threading.Event = field(default_factory=threading.Event)
    asked: list[dict[str, Any]] = field(default_factory=list)
    tokens: list[str | None] = field(default_factory=list)

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        self.asked.append(json.loads(environ["wsgi.input"].read()) | {"path": environ["REQUEST_URI"]})
        self.tokens.append(environ.get("HTTP_X_AUTH_TOKEN"))
        assert self.open.wait(60)
        status, body = self.answer
        start_response(status, [("Content-Length", str(len(body)))])
        return [body]


@contextmanager
def serving(**values: Any) -> Iterator[VendorService]:
    """Run a fake vendor data service for the duration of the context."""
    made = VendorService(**values)
    made.open.set()
    with serve_app(made, ServerSettings(workers=8)) as made.port:
        yield made


def configured(directory: Path, api: str, auth: str = "") -> MetadataSettings:
    """The settings that a configuration file with these options leads to."""
    path = directory / "vendor.conf"
    path.write_text(
        f"[api]\nvendordata_providers = StaticJSON, DynamicJSON\n{api}\n[vendordata_dynamic_auth]\n{auth}\n"
    )
    return settings.from_conf(load([path], warn=False))
