"""The log file: written by a background thread and rotated by size. Its errors never reach the code that logs.

Lines that cannot be written (a full disk, no file descriptor, no memory) are dropped and counted. When writing works
again, a log line gives their number.
"""

from __future__ import annotations

import atexit
import logging
import os
import threading
from collections import deque
from contextlib import suppress
from typing import Final

from kilonova.core.concurrency import runtime

_DELAY: Final = 0.05  # maximum seconds between logging and writing a line; lines of that time are written together
_NO_MEMORY: Final = "out of memory"


class LogFile:
    """A file to which lines are appended. If another program moves or deletes it, a new one is created.

    max_bytes: size at which it is renamed to `<path>.1`, an older `<path>.1` to `<path>.2` and so on; 0 for never.
    backups: number of renamed files to keep. Raises OSError when the file cannot be opened.
    """

    def __init__(self, path: str, *, max_bytes: int = 0, backups: int = 0) -> None:
        self.path, self._max_bytes, self._backups = path, max_bytes, backups
        self._file: int | None = None
        self._has_partial_line = False  # whether the last line in the file is incomplete
        self._open()

    def append(self, lines: list[str]) -> tuple[int, OSError | None]:
        """Write the lines. Returns the number of complete lines written, and the error that stopped it, if any."""
        data = ("\n".join(lines) + "\n").encode("utf-8", "backslashreplace")
        done, failure = 0, None
        try:
            file = self._get_descriptor(len(data))
            if self._has_partial_line:
                os.write(file, b"\n")
                self._has_partial_line = False
            while done < len(data):
                done += os.write(file, data[done:] if done else data)
        except OSError as error:
            failure = error
        if done:
            self._has_partial_line = data[done - 1 : done] != b"\n"
        return data[:done].count(b"\n"), failure

    def close(self) -> None:
        """Close the file; the next `append` opens it again."""
        if self._file is not None:
            os.close(self._file)
            self._file = None

    def _get_descriptor(self, size: int) -> int:
        """Return the descriptor of the file at `path`, rotating first if `size` more bytes would exceed the limit."""
        try:
            path_stat = os.stat(self.path)
        except FileNotFoundError:
            return self._open()
        if self._max_bytes and path_stat.st_size and path_stat.st_size + size > self._max_bytes:
            self._rotate()
            return self._open()
        if self._file is not None:
            open_stat = os.fstat(self._file)
            if (open_stat.st_dev, open_stat.st_ino) == (path_stat.st_dev, path_stat.st_ino):
                return self._file
        return self._open()

    def _open(self) -> int:
        file = os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o666)
        self.close()
        self._file, self._has_partial_line = file, False
        return file

    def _rotate(self) -> None:
        """Rotate the log files. If that fails, logging continues in the current file."""
        with suppress(OSError):
            for number in range(self._backups - 1, 0, -1):
                with suppress(FileNotFoundError):
                    os.replace(f"{self.path}.{number}", f"{self.path}.{number + 1}")
            if self._backups:
                os.replace(self.path, f"{self.path}.1")
            else:
                os.truncate(self.path, 0)


class DeferredHandler(logging.Handler):
    """A log handler that formats lines at once, and writes them in batches from a background thread.

    Batching keeps threads from waiting for each other at every write, which took a fifth of the time in a busy cloud.
    Lines of level ERROR and above are written at once. A normal exit writes all lines; a killed process loses the lines
    of the last `_DELAY` seconds.

    dropped: number of lines that could not be written since the start.
    """

    def __init__(self, target: LogFile) -> None:
        super().__init__()
        self._target = target
        self._lines: deque[str] = deque()
        self._has_lines = self._pausing = False
        self._writing = threading.RLock()  # reentrant, because a garbage collection during a write may log
        self._loop: runtime.Loop | None = None
        self._unreported, self._reason, self._stopping = 0, "", False
        self.dropped = 0
        atexit.register(self.flush)

    def handle(self, record: logging.LogRecord) -> bool:
        """Filter and emit the record without the handler's lock: appending to a deque is atomic.

        With that lock, a garbage collection that logs during a write could deadlock with a thread that logs an error.
        """
        accepted: object = self.filter(record)  # from Python 3.12 on, a filter may return another record
        if accepted:
            self.emit(accepted if isinstance(accepted, logging.LogRecord) else record)
        return bool(accepted)

    def emit(self, record: logging.LogRecord) -> None:
        """Queue a log line; lines of level ERROR and above are written at once. Never raises."""
        try:
            self._lines.append(self.format(record))
            if record.levelno >= logging.ERROR:
                self.flush()
            elif not self._has_lines:
                self._has_lines = True
                self._wake()
        except MemoryError:
            with suppress(MemoryError):
                self._count_dropped(1, _NO_MEMORY)
        except Exception:
            with suppress(Exception):  # reporting the error may fail too, for lack of memory
                self.handleError(record)

    def _wake(self) -> None:
        if self._loop is not None:
            self._loop.wake()
            return
        try:
            self._loop = loop = runtime.get().create_loop("log", self._pause_or_write)
            loop.start()
        except (RuntimeError, MemoryError):  # there is no thread or memory left
            self._loop, self._has_lines = None, False
            self.flush()

    def _pause_or_write(self) -> float | None:
        if self._has_lines and not self._pausing:
            self._pausing = True
            return _DELAY
        self._has_lines = self._pausing = False
        self.flush()
        return None if self._stopping else runtime.UNTIL_WOKEN

    def flush(self) -> None:
        """Write the queued lines, dropping any that cannot be written."""
        with self._writing:
            lines: list[str] = []
            while self._lines:
                lines.append(self._lines.popleft())
            if not lines:
                return
            try:
                notice = [self._format_drop_notice()] if self._unreported else []
                written, failure = self._target.append(notice + lines)
            except MemoryError:
                self._count_dropped(len(lines), _NO_MEMORY)
                return
            if written and notice:
                self._unreported, written = 0, written - 1
            if failure is not None:
                self._count_dropped(len(lines) - written, (failure.strerror or str(failure)).lower())

    def _count_dropped(self, count: int, reason: str) -> None:
        with self._writing:
            self.dropped += count
            self._unreported, self._reason = self._unreported + count, reason

    def _format_drop_notice(self) -> str:
        text, arguments = "%d log lines could not be written before this one: %s", (self._unreported, self._reason)
        return self.format(logging.LogRecord(__name__, logging.WARNING, __file__, 0, text, arguments, None))

    def close(self) -> None:
        """Write the queued lines, close the file and end the thread."""
        atexit.unregister(self.flush)
        self._stopping = True
        if self._loop is not None:
            self._loop.wake()
        self.flush()
        with self._writing:
            self._target.close()
        super().close()
