"""Builds XML. Values are only ever attributes or text of elements, so no value can add markup."""

from __future__ import annotations

import re
from typing import Final
from xml.etree import ElementTree as ET

_CONDITION: Final = re.compile(r"\[@(\w+)='([^']*)'\]")


def add(parent: ET.Element, path: str, text: object = None, /, **attributes: object) -> ET.Element:
    """Append a new element at a path, and create its missing ancestors. Attributes that are None are left out."""
    *ancestors, tag = path.split("/")
    present = {name: str(value) for name, value in attributes.items() if value is not None}
    made = ET.SubElement(_reach(parent, ancestors), tag, present)
    made.text = None if text is None else str(text)
    return made


def put(parent: ET.Element, path: str, value: object) -> None:
    """Make an XPath such as `clock/timer[@name='hpet']/@present` have a value. None changes nothing."""
    if value is None:
        return
    steps, _, attribute = path.partition("/@")
    element = _reach(parent, steps.split("/"))
    if attribute:
        element.set(attribute, str(value))
    else:
        element.text = str(value)


def as_text(element: ET.Element) -> str:
    """Return the document that libvirt takes."""
    return ET.tostring(element, encoding="unicode")


def _reach(element: ET.Element, steps: list[str]) -> ET.Element:
    for step in steps:
        child = element.find(step)
        if child is None:
            child = ET.SubElement(element, step.partition("[")[0], dict(_CONDITION.findall(step)))
        element = child
    return element
