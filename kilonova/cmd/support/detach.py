"""Daemonizing for `kilonova up --detach`: the calling process returns when the service is ready."""

from __future__ import annotations

import os
import signal
import sys
import traceback
from collections.abc import Callable
from pathlib import Path

from kilonova.conf.errors import ConfigError
from kilonova.core.errors import KilonovaError
from kilonova.core.escaping import to_printable


def run_in_background(serve: Callable[[Callable[[], None]], int], output: Path) -> int:
    """Run `serve(become_ready)` in a child process; return 0 once it is ready, or its code if it exits first.

    The child's output goes to the terminal until it calls `become_ready`, and then to the file `output`. Must be called
    while the process has only one thread.
    """
    reader, writer = os.pipe()
    sys.stdout.flush()
    sys.stderr.flush()
    child = os.fork()
    if child == 0:
        os.close(reader)
        _serve_child(serve, writer, output)
    os.close(writer)
    try:
        with os.fdopen(reader, "rb") as signal_pipe:
            if signal_pipe.read():  # one byte if the child is ready, none if it has ended
                return 0
    except KeyboardInterrupt:
        os.kill(child, signal.SIGTERM)
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


def _serve_child(serve: Callable[[Callable[[], None]], int], writer: int, output: Path) -> None:
    """Run in the child process: start a new session, serve, and exit without returning to the caller."""
    os.setsid()
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)

    def become_ready() -> None:
        sys.stdout.flush()
        sys.stderr.flush()
        sink = os.open(output, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
        os.dup2(sink, 1)
        os.dup2(sink, 2)
        os.write(writer, b"\n")
        os.close(writer)

    code = 1
    try:
        code = serve(become_ready)
    except (KilonovaError, ConfigError) as error:
        print(f"kilonova: {to_printable(str(error), keep_lines=True)}", file=sys.stderr)
    except BaseException:
        traceback.print_exc()
    finally:
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(code)
