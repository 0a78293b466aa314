"""The 80 by 25 text screen of a simulated guest, rendered in a VNC client's pixel format."""

from __future__ import annotations

import struct
from typing import Final

from kilonova.core.data_classes import dataclass
from kilonova.virt.simulated import font

COLUMNS: Final = 80
LINES: Final = 25
CELL_WIDTH: Final = 8
CELL_HEIGHT: Final = 16
WIDTH: Final = COLUMNS * CELL_WIDTH
HEIGHT: Final = LINES * CELL_HEIGHT

_TEXT: Final = (208, 208, 208)
_BACKGROUND: Final = (0, 0, 0)
_TAB: Final = 8


@dataclass(frozen=True, slots=True)
class PixelFormat:
    """A VNC pixel format: bits per pixel, byte order, and the maximum and shift of red, green and blue."""

    bits: int = 32
    big_endian: bool = False
    maxima: tuple[int, int, int] = (255, 255, 255)
    shifts: tuple[int, int, int] = (16, 8, 0)

    _PACKED = struct.Struct(">BBBB3H3B3x")

    @classmethod
    def unpack(cls, data: bytes) -> PixelFormat:
        """Parse a pixel format from the RFB protocol's 16 bytes. Raises ValueError unless it has 8, 16 or 32 bits."""
        bits, _depth, big_endian, true_colour, *colours = cls._PACKED.unpack(data)
        if bits not in (8, 16, 32) or not true_colour or max(colours[3:]) >= bits:
            raise ValueError("unusable pixel format")
        red, green, blue, *shifts = colours
        return cls(bits, bool(big_endian), (red, green, blue), (shifts[0], shifts[1], shifts[2]))

    def pack(self) -> bytes:
        """Encode the pixel format as the 16 bytes of the RFB protocol."""
        return self._PACKED.pack(self.bits, min(self.bits, 24), self.big_endian, True, *self.maxima, *self.shifts)

    def encode_pixel(self, colour: tuple[int, int, int]) -> bytes:
        """Encode an RGB colour as one pixel in this format."""
        parts = zip(colour, self.maxima, self.shifts, strict=True)
        value = sum((part * most // 255) << shift for part, most, shift in parts) & ((1 << self.bits) - 1)
        return value.to_bytes(self.bits // 8, "big" if self.big_endian else "little")


class Screen:
    """The text screen of a simulated guest, with a cursor. `changed` holds the numbers of modified lines."""

    def __init__(self) -> None:
        self._lines = [[" "] * COLUMNS for _ in range(LINES)]
        self._row = self._column = 0
        self.changed = set(range(LINES))

    def write(self, text: str) -> None:
        """Write text as a terminal does: it knows line feed, carriage return, backspace and tab."""
        for char in text:
            self.changed.add(self._row)
            if char == "\n":
                self._feed()
            elif char == "\r":
                self._column = 0
            elif char == "\b":
                self._column = max(0, self._column - 1)
            elif char == "\t":
                self._column = min(COLUMNS - 1, (self._column // _TAB + 1) * _TAB)
            else:
                if self._column == COLUMNS:
                    self._column = 0
                    self._feed()
                self._lines[self._row][self._column] = char
                self._column += 1
        self.changed.add(self._row)

    def _feed(self) -> None:
        if self._row < LINES - 1:
            self._row += 1
            self.changed.add(self._row)
        else:
            self._lines = [*self._lines[1:], [" "] * COLUMNS]
            self.changed = set(range(LINES))

    def get_text(self) -> str:
        """Return the screen's content as text."""
        return "\n".join("".join(line).rstrip() for line in self._lines)

    def render_line(self, line: int, form: PixelFormat) -> bytes:
        """Return the pixels of one line of text, from left to right and top to bottom."""
        ink, paper = form.encode_pixel(_TEXT), form.encode_pixel(_BACKGROUND)
        cells = {
            dots: paper + b"".join(ink if dots >> bit & 1 else paper for bit in reversed(range(font.WIDTH))) + 2 * paper
            for dots in range(1 << font.WIDTH)
        }
        glyphs = [font.GLYPHS.get(char, _BLANK if char == " " else _UNKNOWN) for char in self._lines[line]]
        rows = [b"".join(cells[glyph[number]] for glyph in glyphs) for number in range(font.HEIGHT)]
        if line == self._row:
            start = min(self._column, COLUMNS - 1) * CELL_WIDTH * len(ink)
            rows[-1] = rows[-1][:start] + CELL_WIDTH * ink + rows[-1][start + CELL_WIDTH * len(ink) :]
        empty = paper * WIDTH
        return empty + b"".join(2 * row for row in rows) + empty


_BLANK: Final = (0,) * font.HEIGHT
_UNKNOWN: Final = font.GLYPHS["?"]
