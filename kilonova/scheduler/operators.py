"""The operators of flavor extra specs (`>= 4`, `<or> intel <or> amd`), compared with a host's value as in Nova.

The first word is the operator if it is a known one; otherwise the value must equal the whole text. A missing value
satisfies no requirement, and an operator without an operand is never satisfied. Only `<all-in>` and `<or>` read more
than one operand.
"""

from __future__ import annotations

from collections.abc import Callable

Test = Callable[[str], bool]


def _build_numeric_test(compare: Callable[[float, float], bool]) -> Callable[[str, str], bool]:
    def test(value: str, operand: str) -> bool:
        try:
            return compare(float(value), float(operand))
        except ValueError:
            return False

    return test


_COMPARE: dict[str, Callable[[str, str], bool]] = {
    "=": _build_numeric_test(lambda value, operand: value >= operand),  # means "at least", for compatibility
    "==": _build_numeric_test(lambda value, operand: value == operand),
    "!=": _build_numeric_test(lambda value, operand: value != operand),
    ">=": _build_numeric_test(lambda value, operand: value >= operand),
    "<=": _build_numeric_test(lambda value, operand: value <= operand),
    "s==": lambda value, operand: value == operand,
    "s!=": lambda value, operand: value != operand,
    "s<": lambda value, operand: value < operand,
    "s<=": lambda value, operand: value <= operand,
    "s>": lambda value, operand: value > operand,
    "s>=": lambda value, operand: value >= operand,
    "<in>": lambda value, operand: operand in value,
}


def compile_requirement(requirement: str) -> Test:
    """Return a function that tests a host's value, given as text, against the requirement."""
    words = requirement.split()
    operator = words[0] if words else ""
    operands = words[1:]
    if operator == "<or>":
        choices = frozenset(operands[0::2])
        return lambda value: value in choices
    if operator == "<all-in>":
        return lambda value: bool(operands) and all(word in value for word in operands)
    compare = _COMPARE.get(operator)
    if compare is None:
        return lambda value: value == requirement
    if not operands:
        return lambda value: False
    return lambda value: compare(value, operands[0])


def satisfies(value: str | None, requirement: str) -> bool:
    """Return whether `value` satisfies `requirement`; None never does."""
    return value is not None and compile_requirement(requirement)(value)
