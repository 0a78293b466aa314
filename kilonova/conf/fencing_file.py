"""The format of `[ha] fencing_file`: the fence devices of each host, and the addresses at which it is checked."""

from __future__ import annotations

import re
from contextlib import suppress
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Annotated, Final

import msgspec

from kilonova.core import lazy_imports, text_files, yaml_structs
from kilonova.core.text_files import FileInvalid
from kilonova.core.yaml_structs import Located

with lazy_imports.postpone():
    import yaml

    from kilonova.core import yaml_documents

HOST_PLACEHOLDER: Final = "{host}"
_RESERVED_OPTIONS: Final = ("action", "option", "operation")  # the last two are former names of the first
_MAX_NAME: Final = 255
_NAME: Final = rf"[\w.*?!\[\]-]{{1,{_MAX_NAME}}}"
_Address = Annotated[
    str, msgspec.Meta(extra={"pattern": r"[\w.:{}-]+", "words": "a host name or an IP address, without a port"})
]


class Device(Located, kw_only=True, frozen=True):
    """A fence device: a standard fence agent with its options, or the operator's command with its arguments.

    status_command: with `command`, what `kilonova doctor` runs to check the device.
    """

    agent: str | None = None
    options: dict[str, str] = {}
    command: tuple[str, ...] = ()
    status_command: tuple[str, ...] = ()

    def __repr__(self) -> str:
        return f"<Device in line {self.get_line()}>"


class Host(Located, kw_only=True, frozen=True):
    """The entry of a host, or of all hosts that match a glob pattern. check: addresses in place of its own."""

    name: str
    check: tuple[_Address, ...] = ()
    fence: tuple[Device, ...] = ()


class FencingFile(Located, kw_only=True, frozen=True):
    """The whole file."""

    hosts: tuple[Host, ...] = ()

    def find(self, host: str) -> Host | None:
        """Return the entry with a host's name, or else the first one whose pattern matches it."""
        named = (entry for entry in self.hosts if entry.name == host)
        return next(named, None) or next((entry for entry in self.hosts if fnmatchcase(host, entry.name)), None)


def load(path: str | Path) -> FencingFile:
    """Read and validate the file. Raises FileInvalid, whose text quotes nothing but the name of a host."""
    text = text_files.read_text(path)
    try:
        return _parse(path, text)
    except FileInvalid as error:
        host = _find_host_at(text, error.line or 0)
        raise FileInvalid(path, error.line, f"{error.cause} (host {host})" if host else error.cause) from None


def _find_host_at(text: str, line: int) -> str | None:
    """Return the name of the entry of `hosts` that has a line, if the text is valid YAML and the name is plain."""

    def get(node: yaml.Node | None, key: str) -> yaml.Node | None:
        pairs = node.value if isinstance(node, yaml.MappingNode) else ()
        return next((value for name, value in pairs if name.value == key), None)

    with suppress(FileInvalid):
        without_escapes = re.sub(r"\\[uU]", "//", text)  # one of them may be the mistake
        hosts = get(yaml_documents.compose("", without_escapes), "hosts")
        entries = hosts.value if isinstance(hosts, yaml.SequenceNode) else ()
        found = [each for each in entries if each.start_mark.line < line <= each.end_mark.line + 1]
        name = get(found[-1], "name") if found else None
        if isinstance(name, yaml.ScalarNode) and re.fullmatch(_NAME, name.value):
            return str(name.value)
    return None


def _parse(path: str | Path, text: str) -> FencingFile:
    file = yaml_structs.parse(str(path), text, FencingFile, has_secrets=True)
    seen: dict[str, Host] = {}
    for host in file.hosts:
        if (first := seen.setdefault(host.name, host)) is not host:
            raise FileInvalid(path, host.get_line(), f"this name is already in line {first.get_line()}")
        if len(host.name) > _MAX_NAME:  # matching a pattern takes more than linear time
            raise FileInvalid(path, host.get_line("name"), f"a name has at most {_MAX_NAME} characters")
        if any(address.count(":") == 1 for address in host.check):
            raise FileInvalid(path, host.get_line("check"), "give addresses without ports, which [ha] check_ports has")
        for device in host.fence:
            if mistake := _find_mistake(host, device):
                raise FileInvalid(path, device.get_line(mistake[0]), mistake[1])
    return file


def _find_mistake(host: Host, device: Device) -> tuple[str, str] | None:
    """Return the key of a device that is wrong, and why."""
    if bool(device.agent) == bool(device.command):
        return "", "a device needs either an agent or a command"
    if device.command and device.options:
        return "options", "options are for an agent; a command takes arguments"
    if device.agent and device.status_command:
        return "status_command", "status_command is for a command; an agent reports its status itself"
    for name, value in device.options.items():
        if name.lower() in _RESERVED_OPTIONS:
            return f"options.{name}", f"remove the option {name}: a host is always switched off"
        if not re.fullmatch(r"\w[\w-]*", name) or re.search(r"[\r\n]", value):
            return f"options.{name}", "an option needs a plain name, and a value of one line"
    words = (*device.command, *device.status_command, *device.options.values())
    if any(found != HOST_PLACEHOLDER for word in words for found in re.findall(r"(?i)\{\s*host[\w\s]*\}", word)):
        return "", f"the only placeholder is {HOST_PLACEHOLDER}"
    is_pattern = any(char in host.name for char in "*?[")
    if is_pattern and not any(HOST_PLACEHOLDER in text for text in (*device.command, *device.options.values())):
        return "", f"a device for a pattern needs {HOST_PLACEHOLDER}, or it would fence the wrong host"
    return None
