"""Commands for the QEMU guests of an all-in-one cloud."""
