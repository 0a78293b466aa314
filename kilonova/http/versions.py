"""Microversions: parsing, ranges, version-dependent values, and negotiation of each request's version.

Business logic never sees microversions: the API's operations resolve them to plain values first.
"""

from __future__ import annotations

import re
from collections.abc import Callable, KeysView, Mapping
from functools import cache
from typing import Any, Generic, TypeVar

from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError

Version = tuple[int, int]
T = TypeVar("T")

_NUMBER = re.compile(r"^([1-9]\d*)\.([1-9]\d*|0)$", re.ASCII)
_MAX_LENGTH = 100  # characters of a version; Python refuses to parse numbers of thousands of digits


class VersionMalformed(KilonovaError):
    """The microversion header is not a valid version number (400)."""

    status, code = 400, "version_malformed"
    message = "The API version {text!r} is not of the form Major.Minor, two numbers joined by a dot, or 'latest'."


class VersionUnsupported(KilonovaError):
    """The requested microversion is outside the service's supported range (406)."""

    status, code = 406, "version_unsupported"
    message = "Version {requested} is not supported by the API. The minimum is {minimum} and the maximum is {maximum}."


def parse(text: str) -> Version:
    """Parse `2.17` into (2, 17). Raises VersionMalformed for invalid text, including leading zeros and spaces."""
    match = _NUMBER.match(text)
    if not match or text != match.group(0) or len(text) > _MAX_LENGTH:
        raise VersionMalformed(text=text[:_MAX_LENGTH])
    return int(match.group(1)), int(match.group(2))


def _parse_allowing_major_zero(text: str) -> Version:
    major, _, minor = text[:_MAX_LENGTH].partition(".")
    return (0, int(minor)) if major == "0" and minor.isascii() and minor.isdigit() else parse(text)


def format_version(version: Version) -> str:
    """Format a microversion such as (2, 17) as `2.17`."""
    return f"{version[0]}.{version[1]}"


@dataclass(frozen=True, slots=True)
class VersionRange:
    """A set of microversions, as inclusive intervals. A bound of None is open."""

    intervals: tuple[tuple[Version | None, Version | None], ...]

    def __contains__(self, version: Version) -> bool:
        return any(
            (low is None or low <= version) and (high is None or version <= high) for low, high in self.intervals
        )

    @property
    def first(self) -> Version | None:
        """The lowest microversion, or None if there is no lower bound."""
        return self.intervals[0][0]

    @property
    def last(self) -> Version | None:
        """The highest microversion, or None if there is no upper bound."""
        return self.intervals[-1][1]

    def __str__(self) -> str:
        return ", ".join(
            format_version(low)
            if low == high and low
            else f"{format_version(low) if low else ''}–{format_version(high) if high else ''}"
            for low, high in self.intervals
        )

    @property
    def phrase(self) -> str:
        """The range as a phrase for messages, such as "up to 2.35" or "at 2.32 and from 2.42 on"."""
        return " and ".join(_describe_interval(low, high) for low, high in self.intervals)


def _describe_interval(low: Version | None, high: Version | None) -> str:
    if low is None:
        return "at all microversions" if high is None else f"up to {format_version(high)}"
    if high is None:
        return f"from {format_version(low)} on"
    return f"at {format_version(low)}" if low == high else f"from {format_version(low)} to {format_version(high)}"


ALWAYS = VersionRange(((None, None),))


@cache
def span(text: str) -> VersionRange:
    """Parse a microversion range: `"2.3"` is from 2.3 on, `"-2.35"` up to 2.35, `"2.32-2.32, 2.42-"` two intervals."""
    intervals: list[tuple[Version | None, Version | None]] = []
    for part in text.split(","):
        low, dash, high = part.strip().partition("-")
        intervals.append((parse(low) if low else None, parse(high) if dash and high else None))
    return VersionRange(tuple(intervals))


def between(since: str | None, until: str | None) -> VersionRange:
    """Return the range from `since` to `until`, both included; None leaves an end open."""
    if since is None and until is None:
        return ALWAYS
    return VersionRange(((parse(since) if since else None, parse(until) if until else None),))


class Since(Generic[T]):
    """A value that depends on the microversion: `Since(200, ("2.2", 201))` is 200 before 2.2, then 201."""

    __slots__ = ("changes", "default")

    def __init__(self, default: T, *changes: tuple[str, T]) -> None:
        self.default = default
        self.changes: tuple[tuple[Version, T], ...] = tuple((parse(version), value) for version, value in changes)

    def at(self, version: Version | None) -> T:
        """Return the value at a version."""
        current = self.default
        for start, value in self.changes:
            if version is not None and version >= start:
                current = value
        return current

    def values(self) -> tuple[T, ...]:
        """Return every value that this version-dependent setting takes, in order of microversion."""
        return (self.default, *(value for _, value in self.changes))


class NamesSince:
    """A set of names, each valid from a given microversion on: `NamesSince({"ip": "2.1", "ip6": "2.5"})`."""

    __slots__ = ("_known", "since")

    def __init__(self, since: Mapping[str, str]) -> None:
        self.since = since
        self._known: dict[Version | None, KeysView[str]] = {}

    def at(self, version: Version | None) -> KeysView[str]:
        """Return the names in this set that are valid in the given microversion, in declaration order."""
        known = self._known.get(version)
        if known is None:
            names = (name for name, first in self.since.items() if version is None or version >= parse(first))
            known = self._known[version] = dict.fromkeys(names).keys()
        return known


def at(value: T | Since[T], version: Version | None) -> T:
    """Resolve a `Since` for the given microversion, or return any other value unchanged."""
    return value.at(version) if isinstance(value, Since) else value


@dataclass(frozen=True, slots=True)
class Versions:
    """An API's microversions, and the HTTP headers with which a client selects one.

    lines: a description of each version, oldest first.
    legacy_header: the name of an older version header. It is read if the standard header does not name this service,
        and it is also set on responses.
    """

    service: str
    lines: Mapping[str, str]
    legacy_header: str | None = None
    default: str | None = None
    vary: tuple[str, ...] = ()
    zero: bool = False  # 0.5 is a well-formed version, though never a supported one

    @property
    def minimum(self) -> Version:
        return parse(next(iter(self.lines)))

    @property
    def maximum(self) -> Version:
        return parse(list(self.lines)[-1])

    def get_requested(self, environ: Mapping[str, Any]) -> str | None:
        """Return the version that the request's headers ask for, or None. The last entry for this service wins."""
        version: str | None = None
        for part in str(environ.get("HTTP_OPENSTACK_API_VERSION", "")).split(","):
            words = part.split()
            if len(words) == 2 and words[0].lower() == self.service:
                version = words[1]
            elif len(words) > 2 and words[0].lower() == self.service:
                version = part.strip()[len(words[0]) :].strip()
        if version is None and self.legacy_header:
            text = environ.get("HTTP_" + self.legacy_header.upper().replace("-", "_"))
            version = None if text is None else str(text).split(",")[-1].strip()
        return version


@dataclass(frozen=True, slots=True)
class NegotiationResult:
    """The result of microversion negotiation: the version or an error, and the response headers."""

    version: Version | None
    headers: tuple[tuple[str, str], ...]
    error: KilonovaError | None = None


class Negotiator:
    """The selector of each request's microversion. Results are cached by header value."""

    def __init__(self, versions: Versions) -> None:
        self.versions = versions
        self._bounds = versions.minimum, versions.maximum
        self._known: dict[str | None, NegotiationResult] = {}

    def negotiate(self, environ: Mapping[str, Any]) -> NegotiationResult:
        """Choose the version of a request."""
        text = self.versions.get_requested(environ)
        result = self._known.get(text)
        if result is None:
            result = self._decide(text)
            if len(self._known) < 1000:
                self._known[text] = result
        return result

    def _decide(self, text: str | None) -> NegotiationResult:
        low, high = self._bounds
        if text is None:
            version = parse(self.versions.default) if self.versions.default else low
        elif text == "latest":
            version = high
        else:
            try:
                version = _parse_allowing_major_zero(text) if self.versions.zero else parse(text)
            except VersionMalformed as error:
                return NegotiationResult(None, (), error)
        headers = self.build_headers(version)
        if not low <= version <= high:
            unsupported = VersionUnsupported(
                requested=format_version(version), minimum=format_version(low), maximum=format_version(high)
            )
            return NegotiationResult(None, headers, unsupported)
        return NegotiationResult(version, headers)

    def build_headers(self, version: Version) -> tuple[tuple[str, str], ...]:
        """Return the response headers that name the version, and a Vary header for each."""
        text = format_version(version)
        names = [("OpenStack-API-Version", f"{self.versions.service} {text}")]
        if self.versions.legacy_header:
            names.append((self.versions.legacy_header, text))
        vary = self.versions.vary or tuple(name for name, _ in names)
        return (*names, *(("Vary", name) for name in vary))


def build_negotiator(
    versions: Versions | None, *, legacy: bool = False
) -> Callable[[Mapping[str, Any]], NegotiationResult]:
    """Return a function that selects a request's microversion. legacy: ignore the headers and use the lowest."""
    if versions is not None and not legacy:
        return Negotiator(versions).negotiate
    fixed = NegotiationResult(versions.minimum if versions is not None else None, ())
    return lambda environ: fixed
