"""Prometheus metrics of a process: `Metric` declares a metric, `Meters` stores and serves the values.

If `PROMETHEUS_MULTIPROC_DIR` names a directory, values are kept in files there, and each of several processes that
share a port reports the values of all.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Iterable
from typing import Any, Final, Literal

from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid

DIRECTORY: Final = "PROMETHEUS_MULTIPROC_DIR"
NO_OPERATION: Final = "none"
"""Value of the label for the operation when a request matched none."""

_SAMPLE_SECONDS = 5.0  # between writes of the gauges to the shared files, from which other processes report them
_METHODS = {"counter": "inc", "gauge": "set", "histogram": "observe"}  # of the library's classes


class MetricsDirectoryMissing(Invalid):
    code = "metrics_directory_missing"
    message = "PROMETHEUS_MULTIPROC_DIR names {path}, which is no directory; make it before the processes start."


@dataclass(frozen=True, slots=True, eq=False)
class Metric:
    """The declaration of one Prometheus metric.

    help: description, with the unit.
    labels: label names.
    buckets: a histogram's upper bounds.
    """

    name: str
    kind: Literal["counter", "gauge", "histogram"]
    help: str
    labels: tuple[str, ...] = ()
    buckets: tuple[float, ...] = ()


Sample = tuple[Metric, float, *tuple[str, ...]]
"""The current value of a gauge, followed by its label values."""
Reader = Callable[[], Iterable[Sample]]


class Meters:
    """The metric values of one process, and a WSGI application that serves them. Thread-safe."""

    def __init__(self, rows: Iterable[Metric] = (), *, on: bool = True) -> None:
        """Register the metric declarations in `rows`. With `on=False`, metrics are disabled and record nothing.

        Raises MetricsDirectoryMissing if PROMETHEUS_MULTIPROC_DIR is set but is not a directory.
        """
        self.on = on
        self._rows = tuple(rows)
        self._lock = threading.Lock()
        self._setters: dict[tuple[Metric, tuple[str, ...]], Callable[[float], object]] = {}
        self._readers: list[Reader] = []
        self._sampled: set[tuple[Metric, tuple[str, ...]]] = set()
        self._metrics: dict[Metric, Any] = {}  # the library's objects
        self._application: Any = None
        self._directory = os.environ.get(DIRECTORY, "") if on else ""
        self._sample_at = 0.0
        if on:
            self._open()

    def record(self, metric: Metric, value: float = 1.0, *labels: str) -> None:
        """Add a value to a counter or histogram.

        labels: the label values, in the order of `metric.labels`.
        """
        if not self.on:
            return
        setter = self._setters.get((metric, labels))
        if setter is None:
            with self._lock:
                setter = self._create_setter(metric, labels)
        setter(value)
        if self._directory and clock.monotonic() >= self._sample_at:
            self._sample()

    def watch(self, reader: Reader) -> None:
        """Register a function that returns values of gauges. It is called at every scrape and must not block.

        A gauge with labels is absent while the function does not return it, unless processes share their values.
        """
        if self.on:
            self._readers.append(reader)

    def share(self) -> None:
        """Write the gauges to the files from which other processes report them, if there are such files."""
        if self._directory:
            self._sample()

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        """Serve a scrape request: respond with all metrics in Prometheus' text format."""
        self._sample()
        page: Iterable[bytes] = self._application(environ, start_response)
        return page

    def _create_setter(self, metric: Metric, labels: tuple[str, ...]) -> Callable[[float], object]:
        """Create and cache the prometheus_client function that sets, adds or observes a value of the metric."""
        collector = self._metrics[metric]
        setter: Callable[[float], object] = getattr(
            collector.labels(*labels) if labels else collector, _METHODS[metric.kind]
        )
        self._setters[metric, labels] = setter
        return setter

    def _sample(self) -> None:
        self._sample_at = clock.monotonic() + _SAMPLE_SECONDS
        values = {(sample[0], sample[2:]): sample[1] for reader in self._readers for sample in reader()}
        with self._lock:
            for (metric, labels), value in values.items():
                self._create_setter(metric, labels)(value)
            for metric, labels in self._sampled - values.keys():
                if labels and not self._directory:
                    self._metrics[metric].remove(*labels)
                    del self._setters[metric, labels]
            self._sampled = set(values)

    def _open(self) -> None:
        """Create the metric objects. The library is imported here, because most commands have no metrics."""
        if self._directory and not os.path.isdir(self._directory):
            raise MetricsDirectoryMissing(path=self._directory)
        import prometheus_client as library
        from prometheus_client.multiprocess import MultiProcessCollector

        library.disable_created_metrics()  # type: ignore[no-untyped-call]
        registry = library.CollectorRegistry()
        self._metrics = {row: _create_collector(library, row, registry) for row in self._rows}
        if self._directory:
            registry = library.CollectorRegistry()
            MultiProcessCollector(registry)  # type: ignore[no-untyped-call]
        else:
            library.ProcessCollector(registry=registry)
        self._application = library.make_wsgi_app(registry)


def _create_collector(library: Any, row: Metric, registry: Any) -> Any:
    options: dict[str, Any] = {"labelnames": row.labels, "registry": registry}
    if row.kind == "histogram":
        return library.Histogram(row.name, row.help, buckets=row.buckets, **options)
    if row.kind == "gauge":
        return library.Gauge(row.name, row.help, multiprocess_mode="liveall", **options)
    return library.Counter(row.name, row.help, **options)


OFF: Final = Meters(on=False)
"""A disabled `Meters` that ignores all values."""
