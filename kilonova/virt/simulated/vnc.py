"""The VNC server of a simulated guest: the RFB protocol 3.8 (RFC 6143), without a password and with raw pixels."""

from __future__ import annotations

import struct
from asyncio import StreamReader, StreamWriter
from typing import Final

from kilonova.virt.simulated.screen import CELL_HEIGHT, HEIGHT, LINES, WIDTH, PixelFormat, Screen
from kilonova.virt.simulated.shell import Shell

_VERSION: Final = b"RFB 003.008\n"
_NO_PASSWORD: Final = 1
_RAW: Final = 0
_CONTROL_KEYS: Final = (0xFFE3, 0xFFE4)
_KEYS: Final = {0xFF08: "\b", 0xFF09: "\t", 0xFF0D: "\r", 0xFF8D: "\r"}
"""The control characters of X11 key symbols that are not printable."""
_MAX_CLIPBOARD_BYTES: Final = 1 << 20


class ProtocolViolation(ValueError):
    """The VNC client has violated the RFB protocol."""


async def serve(reader: StreamReader, writer: StreamWriter, shell: Shell) -> None:
    """Serve a shell over VNC until the client disconnects.

    Raises ProtocolViolation, IncompleteReadError or OSError.
    """
    await _handshake(reader, writer, shell.guest.spec.name)
    await _Session(reader, writer, shell).run()


async def _handshake(reader: StreamReader, writer: StreamWriter, name: str) -> None:
    writer.write(_VERSION)
    chosen = await reader.readexactly(len(_VERSION))
    if chosen != _VERSION:
        raise ProtocolViolation(f"RFB version {chosen!r}")
    writer.write(bytes((1, _NO_PASSWORD)))
    if await reader.readexactly(1) != bytes((_NO_PASSWORD,)):
        raise ProtocolViolation("security type")
    writer.write(struct.pack(">I", 0))
    await reader.readexactly(1)  # whether the client shares the screen: it always does
    title = name.encode()[:64]
    writer.write(struct.pack(">HH", WIDTH, HEIGHT) + PixelFormat().pack() + struct.pack(">I", len(title)) + title)


class _Session:
    """A VNC client's session after the handshake."""

    def __init__(self, reader: StreamReader, writer: StreamWriter, shell: Shell) -> None:
        self._reader, self._writer, self._shell = reader, writer, shell
        self._screen, self._format = Screen(), PixelFormat()
        self._screen.write(shell.format_banner())
        self._update_requested = self._control = False
        self._messages = {
            0: self._set_format,
            2: self._set_encodings,
            3: self._request_update,
            4: self._handle_key,
            5: self._handle_pointer,
            6: self._handle_clipboard,
        }

    async def run(self) -> None:
        while kind := await self._reader.read(1):
            if kind[0] not in self._messages:
                raise ProtocolViolation(f"message {kind[0]}")
            await self._messages[kind[0]]()
            if self._update_requested and self._screen.changed:
                self._send_update()
            await self._writer.drain()

    async def _set_format(self) -> None:
        self._format = PixelFormat.unpack((await self._reader.readexactly(19))[3:])

    async def _set_encodings(self) -> None:
        (count,) = struct.unpack(">xH", await self._reader.readexactly(3))
        await self._reader.readexactly(4 * count)  # every client takes raw pixels

    async def _request_update(self) -> None:
        incremental, _x, top, _width, height = struct.unpack(">?4H", await self._reader.readexactly(9))
        if not incremental:
            lines = range(top // CELL_HEIGHT, min(LINES, -(-(top + height) // CELL_HEIGHT)))
            self._screen.changed.update(lines)
        self._update_requested = True

    async def _handle_key(self) -> None:
        down, symbol = struct.unpack(">?xxI", await self._reader.readexactly(7))
        if symbol in _CONTROL_KEYS:
            self._control = down
        elif down:
            text = _KEYS.get(symbol) or (chr(symbol) if 0x20 <= symbol < 0x7F else "")
            if self._control and text.isalpha():
                text = chr(ord(text.lower()) - 0x60)
            self._screen.write(self._shell.handle_input(text))

    async def _handle_pointer(self) -> None:
        await self._reader.readexactly(5)  # the screen has nothing to click on

    async def _handle_clipboard(self) -> None:
        (length,) = struct.unpack(">3xI", await self._reader.readexactly(7))
        if length > _MAX_CLIPBOARD_BYTES:
            raise ProtocolViolation("clipboard text")
        await self._reader.readexactly(length)  # the guest has no clipboard

    def _send_update(self) -> None:
        changed = sorted(self._screen.changed)
        self._writer.write(struct.pack(">BxH", 0, len(changed)))
        for line in changed:
            self._writer.write(struct.pack(">4Hi", 0, line * CELL_HEIGHT, WIDTH, CELL_HEIGHT, _RAW))
            self._writer.write(self._screen.render_line(line, self._format))
        self._screen.changed.clear()
        self._update_requested = False
