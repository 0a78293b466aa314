"""The conformance suite of drivers: rules that every driver must obey, as functions of a test harness.

    @pytest.mark.parametrize("rule", conformance.RULES, ids=lambda rule: rule.name)
    def test_my_driver_keeps_the_rules(rule, harness):
        rule.check(harness)

A rule raises `Skipped` if the driver does not implement its protocol, or the harness lacks a fixture that it needs.
See `docs/contributing/drivers.md`.
"""

from kilonova.core import aliases
from kilonova.virt.conformance.harness import DriverHarness, Rule, Skipped
from kilonova.virt.conformance.rules import RULES

__all__ = ["RULES", "DriverHarness", "Rule", "Skipped"]


aliases.install(globals())
