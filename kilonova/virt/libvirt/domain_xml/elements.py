"""Helpers that build XML elements. Values become only attributes or text, so they cannot inject markup."""

from __future__ import annotations

import re
from typing import Final
from xml.etree import ElementTree as ET

_CONDITION: Final = re.compile(r"\[@(\w+)='([^']*)'\]")


def add(parent: ET.Element, path: str, text: object = None, /, **attributes: object) -> ET.Element:
    """Append a new element at a path, and create its missing ancestors. Attributes that are None are left out."""
    *ancestors, tag = path.split("/")
    present = {name: str(value) for name, value in attributes.items() if value is not None}
    element = ET.SubElement(_find_or_create(parent, ancestors), tag, present)
    element.text = None if text is None else str(text)
    return element


def put(parent: ET.Element, path: str, value: object) -> None:
    """Set the text or attribute at an XPath such as `clock/timer[@name='hpet']/@present`.

    Creates missing elements. Does nothing if the value is None.
    """
    if value is None:
        return
    steps, _, attribute = path.partition("/@")
    element = _find_or_create(parent, steps.split("/"))
    if attribute:
        element.set(attribute, str(value))
    else:
        element.text = str(value)


def to_text(element: ET.Element) -> str:
    """Serialize an element to an XML string for libvirt."""
    return ET.tostring(element, encoding="unicode")


def _find_or_create(element: ET.Element, steps: list[str]) -> ET.Element:
    for step in steps:
        child = element.find(step)
        if child is None:
            child = ET.SubElement(element, step.partition("[")[0], dict(_CONDITION.findall(step)))
        element = child
    return element
