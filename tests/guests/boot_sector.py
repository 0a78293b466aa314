"""A guest of 512 bytes for the machine type pc. It boots at once, obeys the power button, and releases PCI devices."""

_CODE = (
    "ba0206 b80001 ef"  # enable ACPI's power button: out 0x602, 0x100
    "baf803 b023 ee"  # write # to the serial port
    "fb f4"  # loop: sleep until the next tick of the timer
    "ba04ae 66ed b208 66ef"  # eject the slots that the host wants back: in 0xae04, out 0xae08
    "ba0006 ed f6c401 74ec"  # loop unless the button was pressed: in 0x600, test 0x100
    "b204 b80020 ef ebe4"  # switch off: out 0x604, 0x2000
)
_PARTITION = bytes.fromhex("80000000 83000000 01000000 ff070000")  # Glance refuses a boot sector without one
DISK = ((bytes.fromhex(_CODE).ljust(446, b"\0") + _PARTITION).ljust(510, b"\0") + b"\x55\xaa").ljust(1 << 20, b"\0")
"""A raw image."""
READY = "#"
"""What it writes on its console when it has booted."""

_BUSY_CODE = (
    "baf803 b023 ee"  # write # to the serial port
    "fb f4 b80010"  # loop: sleep until the next tick of the timer, and begin at segment 0x1000
    "8ed8 ff060000 050001 3d0090 72f2 ebeb"  # count in the first word of each page up to segment 0x9000
)
BUSY = bytes.fromhex(_BUSY_CODE).ljust(446, b"\0") + DISK[446:]
"""A guest that changes 512 KiB of its memory 18 times a second, with hardly any use of a processor."""
