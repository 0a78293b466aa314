"""`kilonova completion SHELL`: prints the script that completes commands, options and their values.

The script holds no list of words. At each Tab it calls `kilonova`, and argcomplete completes from the parser.
"""

from __future__ import annotations

import argparse

_SETUP = {
    "bash": ("~/.bashrc", 'eval "$(kilonova completion bash)"'),
    "zsh": ("~/.zshrc, after compinit", 'eval "$(kilonova completion zsh)"'),
    "fish": ("~/.config/fish/config.fish", "kilonova completion fish | source"),
}


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova completion` to its argument parser."""
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.epilog = "\n".join(f"For {name}, add to {file}:\n  {line}" for name, (file, line) in _SETUP.items())
    parser.add_argument("shell", choices=_SETUP, help="shell to print the completion script for")


def run(arguments: argparse.Namespace) -> int:
    """Print the completion script for the chosen shell."""
    from argcomplete.shell_integration import shellcode

    print(shellcode(["kilonova"], shell=arguments.shell))
    return 0
