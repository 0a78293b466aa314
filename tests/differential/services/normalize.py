"""Removes from a case's exchanges what differs between two runs or two deployments."""

import re
from collections import Counter

from tests.differential.normalize import sort

_PATTERNS = (
    (r"https?://(controller:\d+|127\.0\.0\.1:8774/(identity|image|networking|volume))", "<service>"),
    (r"(?<![0-9a-f])[0-9a-f]{8}(-[0-9a-f]{4}){3}-(?!0{12})[0-9a-f]{12}", "<uuid>"),
    (r"(?<![0-9a-f])(?!0{12})[0-9a-f]{32}(?![0-9a-f])", "<hex>"),
    (r"\b20(2[6-9]|3\d)(-\d\d){2}[T ](\d\d(:|%3A)){2}\d\d(\.\d{6})?", lambda match: re.sub(r"\d", "0", match[0])),
)
_MIN_NAMED = 8
"""A shorter id is chosen by the case, and could occur in any text."""


class _Normalizer:
    def __init__(self, service, names):
        self._service, self._names, seen = service, {}, Counter()
        for value, name in names.items():
            seen[name] += 1  # resources that are created between two compared exchanges have the same name
            if len(value) >= _MIN_NAMED:
                self._names[value] = name if seen[name] == 1 else f"{name}.{seen[name]}"
        self._named = re.compile("|".join(map(re.escape, sorted(self._names, key=len, reverse=True))))
        self._patterns = [(re.compile(pattern), new) for pattern, new in (*service.patterns, *_PATTERNS)]

    def text(self, text):
        text = self._named.sub(lambda match: f"<{self._names[match[0]]}>", text)
        for pattern, replacement in self._patterns:
            text = pattern.sub(replacement, text)
        return text

    def value(self, value, key="", ordered=()):
        if key in self._service.by_type and value not in (None, ""):
            return f"<{type(value).__name__}>"
        if isinstance(value, dict):
            return {self.text(name): self.value(member, name, ordered) for name, member in value.items()}
        if isinstance(value, list):
            items = [self.value(item, "", ordered) for item in value]
            return items if key in ordered else sort(items)
        return self.text(value) if isinstance(value, str) else value

    def exchange(self, exchange):
        service, body, headers = self._service, exchange["body"], exchange["headers"]
        body = service.reduce_error(body) if exchange["status"] >= 400 else service.adjust(body)
        is_sorted = isinstance(body, dict) and re.search(r"[?&]sort", exchange["request"])
        return {
            "request": self.text(exchange["request"]),
            "status": exchange["status"],
            "headers": self.value({name: headers[name] for name in service.headers if name in headers}),
            "body": self.value(body, ordered={*service.ordered, *(body if is_sorted else ())}),
        }


def normalize(service, names, exchanges):
    """Return exchanges in the form that is recorded and compared.

    Lists are sorted, except for the service's `ordered` ones and the result of a request with a `sort` parameter.
    """
    return list(map(_Normalizer(service, names).exchange, exchanges))
