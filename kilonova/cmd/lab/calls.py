"""`kilonova calls start|save|stop|diff|replay`: records the API calls of a cloud, and uses recordings as tests.

`diff` and `replay` exit with code 1 if they find a difference.
"""

from __future__ import annotations

import argparse
import json
from pathlib import Path

import msgspec

from kilonova.cmd.support import api_clients, credentials, lab_api, state_dir
from kilonova.cmd.support.api_clients import FileUnusable
from kilonova.cmd.support.subcommands import Subcommands
from kilonova.core.escaping import to_printable
from kilonova.core.humanize import format_count
from kilonova.lab.calls.recording import Recording
from kilonova.lab.calls.recording_diff import build_steps, diff


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the subcommands of `kilonova calls` to its argument parser."""
    add = Subcommands(parser).add
    start = add("start", _start, "start a new recording of all API calls")
    save = add("save", _save, "write the calls recorded so far to a file")
    save.add_argument("file", metavar="FILE", type=Path, help="file to write the recording to; replaced if it exists")
    stop = add("stop", _stop, "stop recording; the calls can still be saved")
    compare = add("diff", _diff, "compare two recordings")
    compare.add_argument("old", metavar="OLD", type=Path, help="the saved recording to use as the baseline")
    compare.add_argument("new", metavar="NEW", type=Path, help="the saved recording to compare with the baseline")
    replay = add("replay", _replay, "send recorded calls again and compare the responses")
    replay.add_argument("file", metavar="FILE", type=Path, help="the saved recording to replay")
    waiting = "seconds that each call waits for resources to reach their recorded state (default: %(default)s)"
    replay.add_argument("--timeout", type=int, default=30, metavar="SECONDS", help=waiting)
    for child in (start, save, stop, replay):
        api_clients.add_cloud_options(child)


def run(arguments: argparse.Namespace) -> int:
    """Run the chosen subcommand of `kilonova calls`, and return the exit code."""
    return int(arguments.handler(arguments))


def _start(arguments: argparse.Namespace) -> int:
    lab_api.call(arguments, "POST", "/recording")
    print(
        f"Recording all API calls. `kilonova calls save FILE{api_clients.format_cloud_options(arguments)}` writes them."
    )
    return 0


def _stop(arguments: argparse.Namespace) -> int:
    lab_api.call(arguments, "DELETE", "/recording")
    print(
        f"Stopped recording. `kilonova calls save FILE{api_clients.format_cloud_options(arguments)}` writes the calls."
    )
    return 0


def _save(arguments: argparse.Namespace) -> int:
    recording = lab_api.call(arguments, "GET", "/recording/calls")
    try:
        _write(arguments.file, json.dumps(recording, indent=1) + "\n")
    except OSError as error:
        raise FileUnusable(path=str(arguments.file), reason=(error.strerror or str(error)).lower()) from error
    print(f"Saved {format_count(len(recording['calls']), 'call')} to {arguments.file}.")
    if recording["truncated"]:
        print("Later calls are missing, because the recording had reached its largest size.")
    return 0


def _write(path: Path, text: str) -> None:
    """Write a file atomically, so that its previous contents survive a full disk or a crash."""
    if path.is_symlink() or (path.exists() and not path.is_file()):  # such as /dev/stdout, which must not be replaced
        path.write_text(text)
    else:
        state_dir.write_private(path, text)


def _diff(arguments: argparse.Namespace) -> int:
    lines = list(diff(_read(arguments.old), _read(arguments.new)))
    print(*map(to_printable, lines or ["No difference."]), sep="\n")
    return 1 if lines else 0


def _replay(arguments: argparse.Namespace) -> int:
    from kilonova.lab.calls.replay import Replay

    recording, login = _read(arguments.file), api_clients.select_login(arguments)
    base_url = login.auth_url.rstrip("/").removesuffix("/v3").removesuffix("/identity")
    passwords = _read_passwords(state_dir.get_path(arguments), base_url) | login.passwords
    replay = Replay(recording, base_url, credentials.create_transport(login), passwords, arguments.timeout)
    steps = build_steps(recording.calls)
    for step in steps:
        if lines := replay.run(step):
            print(*map(to_printable, (f"The cloud answers differently to {step}", *lines)), sep="\n    ")
            print("The replay stopped here. What it has created is still there.")
            return 1
    print(f"No difference in {format_count(len(steps), 'call')}, not counting logins and polling.")
    return 0


def _read(path: Path) -> Recording:
    try:
        return msgspec.convert(api_clients.read_json(path), Recording)
    except msgspec.ValidationError as error:
        raise FileUnusable(path=str(path), reason=f"it is not a recording of API calls ({error})") from error


def _read_passwords(directory: Path, base_url: str) -> dict[str, str]:
    """Return the passwords of the built-in users, if the state directory belongs to the cloud at `base_url`."""
    if (state_dir.read_process_info(directory) or {}).get("url") != base_url:
        return {}
    secrets = api_clients.read_json(directory / "secrets.json")
    return {user: secrets[f"{user}_password"] for user in ("admin", "demo", "alt_demo")}
