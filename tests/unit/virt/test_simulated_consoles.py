"""The shell and the screen of simulated guests."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from kilonova.core import states
from kilonova.virt.simulated.driver import SimulatedDriver
from kilonova.virt.simulated.screen import CELL_HEIGHT, COLUMNS, LINES, WIDTH, PixelFormat, Screen
from kilonova.virt.simulated.shell import COMMANDS, Shell
from kilonova.virt.simulated.store import Guest
from tests.unit.virt.guest_specs import guest


@pytest.fixture
def driver(tmp_path: Path) -> Iterator[SimulatedDriver]:
    made = SimulatedDriver(str(tmp_path / "guests.db"), 1)
    yield made
    made.close()


@pytest.fixture
def shell() -> Shell:
    spec = guest(hostname="web", vcpus=2)
    return Shell(Guest("sim-0001", spec, states.RUNNING, 1, "2026-01-01T00:00:00"), None, lambda: None)


@pytest.mark.parametrize(
    ("typed", "line"),
    [
        ("hostname\r", "web"),
        ("nproc\n", "2"),
        ("echo 'a  b' c\r\n", "a  b c"),
        ("uname -a\r", "Linux web 6.8.0-simulated x86_64 GNU/Linux"),
        ("xyz\x7f\x7f\x7fhostname\r", "web"),
        ("\x1b[Ahost\x1b[Dname\r", "web"),
        ("junk\x03hostname\r", "web"),
        ("rm -rf /\r", "rm: not found"),
    ],
)
def test_the_shell_answers(shell: Shell, typed: str, line: str) -> None:
    assert shell.handle_input(typed).endswith(f"\r\n{line}\r\n$ ")


def test_every_command_answers(shell: Shell) -> None:
    for name in COMMANDS:
        assert name in shell.handle_input("help\r")
        assert len(shell.handle_input(f"{name}\r").splitlines()) > 1


def test_a_screen_wraps_and_scrolls() -> None:
    screen = Screen()
    screen.write("x" * (COLUMNS + 1) + "\r\n\tone\b\b\btwo")
    assert screen.get_text().splitlines()[:3] == ["x" * COLUMNS, "x", "        two"]
    screen.write("\r\n" * LINES + "end")
    assert screen.get_text().split("\n") == [""] * (LINES - 1) + ["end"]


@pytest.mark.parametrize("bits", [8, 16, 32])
def test_pixels_have_the_format_that_the_client_wants(bits: int) -> None:
    wanted = PixelFormat(bits, True, (7, 7, 3), (0, 3, 6))
    assert PixelFormat.unpack(wanted.pack()) == wanted
    screen = Screen()
    screen.write("A")
    pixels = screen.render_line(0, wanted)
    assert len(pixels) == WIDTH * CELL_HEIGHT * bits // 8
    assert wanted.encode_pixel((208, 208, 208)) in pixels


@pytest.mark.integration
@pytest.mark.parametrize(
    ("change", "status"),
    [(("", ""), b"200"), (("serial", "spice"), b"404"), (("sim-", "other-"), b"404"), (("/", "/0"), b"404")],
)
def test_a_console_is_found_by_its_whole_path_only(
    driver: SimulatedDriver, change: tuple[str, str], status: bytes
) -> None:
    spec = guest()
    driver.start("sim-0001", spec)
    address = driver.console_address("sim-0001", spec.uuid, "serial")
    path = (address.path or "").replace(*change, 1)
    with socket.create_connection((address.host, address.port), 10) as connection:
        connection.sendall(f"CONNECT {path} HTTP/1.1\r\n\r\n".encode())
        assert connection.recv(12) == b"HTTP/1.1 " + status
