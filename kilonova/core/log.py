"""Logging set-up, with a faster formatter for oslo.log's default format.

`setup` reads oslo.log's options. For features that only oslo.log has (custom formats, JSON, syslog, journal, rotation
by time, a logging configuration file) it uses oslo.log itself. Where several services share a process, each line names
the service for which its thread works. A line that cannot be written never raises an error in the caller.
"""

from __future__ import annotations

import logging
import os
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

from oslo_context import context as oslo

from kilonova.core import log_config, stack_dump
from kilonova.core.concurrency import threads
from kilonova.core.errors import Invalid
from kilonova.core.escaping import PrintableLogRecord
from kilonova.core.log_file import DeferredHandler, LogFile

LOG = logging.getLogger(__name__)

_process_service: str | None = None
_copies: dict[int, list[logging.LogRecord]] = {}
_MAX_LENGTH: Final = 300  # characters


class LogFileUnusable(Invalid):
    code, message = "log_file_unusable", "The log file {path} cannot be written: {reason}."


def truncate(text: str) -> str:
    """Truncate a client's text for a log line to 300 characters, and append its full length."""
    return text if len(text) <= _MAX_LENGTH else f"{text[:_MAX_LENGTH]}… ({len(text)} characters)"


def enter(service: str) -> str | None:
    """Set the service name in this thread's log lines. Return the previous name, to pass to `leave`."""
    previous = getattr(threads.local, "service", None)
    threads.local.service = service
    return previous


def leave(previous: str | None) -> None:
    """Restore the service name in this thread's log lines to the value that `enter` returned."""
    threads.local.service = previous


class LineFormatter(logging.Formatter):
    """A fast formatter for oslo.log's default line format, with the service name added.

    The format is `<time>.<ms> <pid> <LEVEL> <service> <logger> [<global id> <request id> <user> <project>] <message>`.
    """

    def __init__(self) -> None:
        super().__init__()
        self._pid = os.getpid()
        self._second = (0, "")  # the last second and its text: consecutive lines share it

    def format(self, record: logging.LogRecord) -> str:
        second = int(record.created)
        stamp = self._second
        if stamp[0] != second:
            stamp = self._second = (second, time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(second)))
        service = getattr(threads.local, "service", None) or _process_service or "kilonova"
        head = (
            f"{stamp[1]}.{int(record.msecs):03d} {self._pid} {record.levelname} {service} {record.name} "
            f"[{_format_request_ids()}] "
        )
        text = head + record.getMessage()
        if record.exc_info and not record.exc_text:
            record.exc_text = self.formatException(record.exc_info)
        if record.exc_text:
            text += "\n" + "\n".join(head + line for line in record.exc_text.splitlines())
        return text


def _format_request_ids() -> str:
    ctx = oslo.get_current()
    if ctx is None:
        return "-"
    return f"{ctx.global_request_id or 'None'} {ctx.request_id} {ctx.user_id or '-'} {ctx.project_id or '-'}"


def register(conf: Any) -> None:
    """Register oslo.log's options on a configuration object."""
    from oslo_log import log as oslo_log

    oslo_log.register_options(conf)


@contextmanager
def copy_records(records: list[logging.LogRecord]) -> Iterator[None]:
    """Append the records that are logged within the block to a list, whichever handlers `setup` installs."""
    logging.setLogRecordFactory(_create_record)
    _copies[id(records)] = records
    try:
        yield
    finally:
        del _copies[id(records)]


def _create_record(name: str | None, *arguments: Any, **options: Any) -> logging.LogRecord:
    """Create a record whose message is escaped to one line. A stack dump keeps its lines: it has no text of users."""
    kind = logging.LogRecord if name == stack_dump.__name__ else PrintableLogRecord
    record = kind(name, *arguments, **options)  # type: ignore[arg-type]  # makeLogRecord passes None
    if _copies and (record.levelno or 0) >= logging.INFO:
        for records in list(_copies.values()):
            records.append(record)
    return record


def get_process_service() -> str | None:
    """Return the name of the service that this process runs, such as `kilonova-api`; None in other commands."""
    return _process_service


def setup(conf: Any, service: str) -> None:
    """Configure logging from oslo.log's options in `conf`, replacing any earlier configuration.

    Raises LogFileUnusable if the log file cannot be opened, and LoggingConfigInvalid.
    """
    global _process_service
    _process_service = service
    logging.setLogRecordFactory(_create_record)
    log_config.check_levels(conf.default_log_levels)
    if lacks_journal := conf.use_journal and not conf.log_config_append and not log_config.has_journal():
        conf.set_override("use_journal", False)
    if _needs_oslo_log(conf):
        _set_up_oslo_log(conf, service)
    else:
        _set_up_handlers(conf, service)
    if lacks_journal:
        LOG.warning(
            "[DEFAULT] use_journal needs the Python package systemd-python, so the log goes to %s.",
            _get_log_path(conf, service) or "the process's output, which systemd sends to the journal",
        )


def _set_up_oslo_log(conf: Any, service: str) -> None:
    from oslo_log import log as oslo_log

    if conf.log_config_append:
        log_config.apply_file(conf, service)
    else:
        try:
            oslo_log.setup(conf, service)
        except OSError as error:
            path = error.filename or _get_log_path(conf, service) or "of syslog"
            raise LogFileUnusable(path=path, reason=(error.strerror or str(error)).lower()) from error
        except (TypeError, ValueError, RuntimeError) as error:
            raise log_config.LoggingConfigInvalid(where="The logging options", reason=error) from error
    for handler in {*logging.getLogger().handlers, *logging.getLogger("kilonova").handlers}:
        _suppress_errors(handler)


def _set_up_handlers(conf: Any, service: str) -> None:
    root = logging.getLogger()
    handlers: list[logging.Handler] = []
    path = _get_log_path(conf, service)
    if path is not None:
        handlers.append(DeferredHandler(_open_log_file(path, conf)))
    if conf.use_stderr or path is None:
        handlers.append(logging.StreamHandler(sys.stderr))
    formatter = LineFormatter()
    for old in list(root.handlers):
        root.removeHandler(old)
        if isinstance(old, DeferredHandler):
            old.close()
    for handler in handlers:
        handler.setFormatter(formatter)
        root.addHandler(handler)
    root.setLevel(logging.DEBUG if conf.debug else logging.INFO)
    for pair in conf.default_log_levels:
        name, _, level = pair.partition("=")
        logging.getLogger(name).setLevel(int(level) if level.strip().isdecimal() else level.strip().upper())
    logging.captureWarnings(True)


_FORMATS = (
    "logging_context_format_string", "logging_default_format_string", "logging_debug_format_suffix",
    "logging_exception_prefix", "logging_user_identity_format", "log_date_format",
)  # fmt: skip


def _needs_oslo_log(conf: Any) -> bool:
    if conf.log_config_append or conf.use_json or conf.use_syslog or conf.use_journal:
        return True
    if conf.log_rotation_type == "interval" or conf.rate_limit_interval:
        return True
    sources = (conf.get_location(name) for name in _FORMATS)
    return any(source is not None and source.location.name not in ("opt_default", "set_default") for source in sources)


def _get_log_path(conf: Any, service: str) -> str | None:
    if not conf.log_file and not conf.log_dir:
        return None
    return os.path.join(conf.log_dir or "", conf.log_file or f"{service}.log")


def _open_log_file(path: str, conf: Any) -> LogFile:
    max_bytes = conf.max_logfile_size_mb * 1024**2 if conf.log_rotation_type == "size" else 0
    try:
        return LogFile(path, max_bytes=max_bytes, backups=conf.max_logfile_count)
    except OSError as error:
        raise LogFileUnusable(path=path, reason=(error.strerror or str(error)).lower()) from error


def _suppress_errors(handler: logging.Handler) -> None:
    """Wrap a library's log handler so that its errors, such as failing to reopen its file, never reach callers."""
    emit = handler.emit

    def emit_safely(record: logging.LogRecord) -> None:
        try:
            emit(record)
        except Exception:
            with suppress(Exception):
                handler.handleError(record)

    handler.emit = emit_safely  # type: ignore[method-assign]
