"""The conformance suite of drivers: rules that every driver must keep, as functions that take a bench.

    @pytest.mark.parametrize("rule", conformance.RULES, ids=lambda rule: rule.name)
    def test_my_driver_keeps_the_rules(rule, bench):
        rule.check(bench)

A rule about a protocol that the driver does not implement, or for which the bench has nothing to try it with, raises
`NotTried`. `docs/extend/drivers.md` says more.
"""

from kilonova.virt.conformance.harness import Bench, NotTried, Rule
from kilonova.virt.conformance.rules import RULES

__all__ = ["RULES", "Bench", "NotTried", "Rule"]
