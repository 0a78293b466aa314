"""Reads `provider.yaml` files, which add custom traits and inventories to the resource providers of an agent."""

from __future__ import annotations

import logging
import re
from collections.abc import Collection, Mapping, Sequence
from difflib import get_close_matches
from pathlib import Path
from typing import Any, Final

from kilonova.core import ids, lazy_imports
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid
from kilonova.core.text_files import FileInvalid, find_odd_space, read_text

with lazy_imports.postpone():
    import yaml

    from kilonova.core import yaml_documents

LOG = logging.getLogger(__name__)

EVERY_HOST: Final = "$COMPUTE_NODE"
_CUSTOM: Final = re.compile(r"CUSTOM_[A-Z0-9_]{1,248}")
_MAX_AMOUNT: Final = 2**31 - 1
_DEFAULTS: Final = {"reserved": 0, "min_unit": 1, "max_unit": _MAX_AMOUNT, "step_size": 1, "allocation_ratio": 1.0}


class ProviderConfigInvalid(Invalid):
    """A file in `[compute] provider_config_location` is invalid; the agent does not start."""

    code, message = "provider_config_invalid", "{place}: {why}."


@dataclass(frozen=True, slots=True)
class ProviderConfig:
    """The additions to one resource provider.

    identifier: the provider's name or UUID, or EVERY_HOST.
    place: the file and line of the entry.
    """

    identifier: str
    place: str
    traits: frozenset[str]
    inventory: Mapping[str, Mapping[str, Any]]


def load_directory(directory: Path) -> dict[str, ProviderConfig]:
    """Read the directory's `*.yaml` files, and return their entries by identifier. Raises ProviderConfigInvalid."""
    try:
        paths = sorted(path for path in directory.iterdir() if not path.name.startswith("."))
    except OSError as error:
        raise ProviderConfigInvalid(place=directory, why=f"the directory cannot be read ({error.strerror})") from None
    configs: dict[str, ProviderConfig] = {}
    for path in paths:
        if path.suffix != ".yaml" and path.suffix.lower() in (".yml", ".yaml"):
            LOG.warning("%s is not read: the names of provider configuration files end with .yaml", path)
        for config in _Reader(path).read() if path.suffix == ".yaml" else ():
            if (first := configs.setdefault(config.identifier, config)) is not config:
                raise ProviderConfigInvalid(place=config.place, why=f"{first.place} has {first.identifier} already")
    return configs


def find_config(configs: Mapping[str, ProviderConfig], uuid: str, name: str, *, is_host: bool) -> ProviderConfig | None:
    """Return a provider's entry: its own, or else that for every host. Raises ProviderConfigInvalid if it has two."""
    if uuid in configs and name in configs:
        raise ProviderConfigInvalid(place=configs[uuid].place, why=f"{configs[name].place} has {name} already")
    return configs.get(uuid) or configs.get(name) or (configs.get(EVERY_HOST) if is_host else None)


class _Reader:
    """A reader of one file. It works on YAML's nodes, because they know their lines."""

    def __init__(self, path: Path) -> None:
        self._path, self._values = path, yaml.constructor.SafeConstructor()

    def read(self) -> list[ProviderConfig]:
        try:
            text = read_text(self._path)
            self._check_spaces(text)
            root = yaml_documents.compose(self._path, text)
            if root is None:
                raise ProviderConfigInvalid(place=self._path, why="the file is empty")
            top = self._read_map(root, "the file", ("meta", "providers"), required="meta")
            meta = self._read_map(top["meta"], "meta", ("schema_version",), required="schema_version")
            if not re.fullmatch(r"1\.\d+", version := self._read_text(meta["schema_version"], "schema_version")):
                raise self._error(meta["schema_version"], f"schema_version is {version}, and only 1.x is supported")
            return [self._read_provider(node) for node in self._read_list(top.get("providers"), "providers")]
        except (FileInvalid, yaml.YAMLError) as error:
            mistake = error if isinstance(error, FileInvalid) else yaml_documents.explain_error(self._path, text, error)
            raise ProviderConfigInvalid(place=mistake.location, why=mistake.cause) from None

    def _check_spaces(self, text: str) -> None:
        """Raise FileInvalid for a character that looks like a space, which YAML would make part of a key or value."""
        for number, line in enumerate(text.split("\n"), 1):
            if odd := find_odd_space(re.sub(r"""(^|[ \t])#.*|"[^"]*"|'[^']*'""", "", line)):
                raise FileInvalid(self._path, number, f"{odd}, which YAML does not take for a space")

    def _read_provider(self, node: yaml.Node) -> ProviderConfig:
        entry = self._read_map(
            node, "a provider", ("identification", "inventories", "traits"), required="identification"
        )
        identifier = self._read_identifier(entry["identification"])
        traits = frozenset(self._read_custom_name(item, "trait") for item in self._read_additional(entry, "traits"))
        inventory: dict[str, dict[str, Any]] = {}
        for item in self._read_additional(entry, "inventories"):
            for key, value in self._read_pairs(item, "an inventory"):
                if (name := self._read_custom_name(key, "resource class")) in inventory:
                    raise self._error(key, f"{name} is there twice")
                inventory[name] = self._read_inventory(value, name)
        if not traits and not inventory:
            LOG.warning("%s: the entry of %s has neither traits nor inventories", self._locate(node), identifier)
        return ProviderConfig(identifier, self._locate(node), traits, inventory)

    def _read_identifier(self, node: yaml.Node) -> str:
        pairs = [(key.value, value) for key, value in self._read_pairs(node, "identification")]
        if [key for key, _ in pairs] not in (["uuid"], ["name"]):
            raise self._error(node, "identification needs either uuid or name, and nothing else")
        ((key, value),) = pairs
        text = self._read_text(value, key)
        if key == "name" or text == EVERY_HOST:
            return text
        if len(text) != 36 or not ids.is_uuid_like(text):
            raise self._error(value, f"{text!r} is neither a UUID nor {EVERY_HOST}")
        return text.lower()

    def _read_additional(self, entry: Mapping[str, yaml.Node], name: str) -> Sequence[yaml.Node]:
        section = self._read_map(entry[name], name, ("additional",)) if name in entry else {}
        return self._read_list(section.get("additional"), f"{name}.additional")

    def _read_custom_name(self, node: yaml.Node, kind: str) -> str:
        if not _CUSTOM.fullmatch(name := self._read_text(node, f"a {kind}")):
            raise self._error(node, f"the {kind} {name!r} is not CUSTOM_ followed by A to Z, digits and _")
        return name

    def _read_inventory(self, node: yaml.Node, name: str) -> dict[str, Any]:
        inventory: dict[str, Any] = dict(_DEFAULTS)
        for key, item in self._read_map(node, name, ("total", *_DEFAULTS), required="total", closed=True).items():
            is_ratio, least = key == "allocation_ratio", int(key not in ("reserved", "allocation_ratio"))
            is_number = item.tag.endswith((":int", ":float") if is_ratio else ":int")
            value = yaml_documents.construct(self._path, item) if is_number else None
            if value is None or not least <= value <= _MAX_AMOUNT:
                kind = "a number" if is_ratio else "an integer"
                raise self._error(item, f"{key} of {name} must be {kind} from {least} to {_MAX_AMOUNT}")
            inventory[key] = float(value) if is_ratio else value
        if inventory["reserved"] > inventory["total"]:
            raise self._error(node, f"reserved of {name} is more than its total")
        return inventory

    def _read_map(
        self, node: yaml.Node, name: str, keys: Collection[str], *, required: str = "", closed: bool = False
    ) -> dict[str, yaml.Node]:
        """Return a mapping's values. An unknown key may be of a later schema, unless it is a typo or `closed`."""
        values = {}
        for key, value in self._read_pairs(node, name):
            similar = get_close_matches(key.value.lower(), keys, 1, 0.75)
            if key.value in keys:
                values[key.value] = value
            elif similar:
                raise self._error(key, f"{name} has no {key.value!r} (did you mean {similar[0]}?)")
            elif closed:
                raise self._error(key, f"{name} has no {key.value!r}, only {', '.join(keys)}")
            else:
                LOG.warning("%s: %s has no effect; %s has only %s", self._locate(key), key.value, name, ", ".join(keys))
        if required and required not in values:
            raise self._error(node, f"{name} needs {required}")
        return values

    def _read_pairs(self, node: yaml.Node, name: str) -> list[tuple[yaml.Node, yaml.Node]]:
        if not isinstance(node, yaml.MappingNode):
            raise self._error(node, f"{name} must be a mapping of keys to values")
        first: dict[str, int] = {}
        for position, (key, _) in enumerate(node.value):
            if first.setdefault(self._read_text(key, "a key"), position) != position:
                raise self._error(key, f"{key.value} is there twice")
        self._values.flatten_mapping(node)  # applies `<<`, whose pairs come first
        node.value = list({key.value: (key, value) for key, value in node.value}.values())
        return list(node.value)

    def _read_list(self, node: yaml.Node | None, name: str) -> Sequence[yaml.Node]:
        if node is not None and not isinstance(node, yaml.SequenceNode):
            raise self._error(node, f"{name} must be a list")
        return [] if node is None else list(node.value)

    def _read_text(self, node: yaml.Node, name: str) -> str:
        if not isinstance(node, yaml.ScalarNode) or not node.value:
            raise self._error(node, f"{name} must be a text that is not empty")
        return str(node.value)

    def _locate(self, node: yaml.Node) -> str:
        return f"{self._path}:{node.start_mark.line + 1}"

    def _error(self, node: yaml.Node, why: str) -> ProviderConfigInvalid:
        return ProviderConfigInvalid(place=self._locate(node), why=why)
