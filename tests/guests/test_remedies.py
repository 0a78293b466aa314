"""Follows each remedy for a guest to the letter. The cases are in `remedies/`."""

import re

import pytest

from kilonova.virt.libvirt.nova import remedies
from tests.guests.remedies import adoption_cases, release_cases
from tests.guests.remedies.operators import ASIDE, BACK, BEFORE, CASES, Operator
from tests.guests.takeovers import takeover, tpm_spec

__all__ = ["adoption_cases", "release_cases", "takeover", "tpm_spec"]


@pytest.mark.parametrize(("follow", "remedy", "stage", "arguments"), CASES)
def test_a_remedy_removes_its_obstacle_and_keeps_the_data(takeover, monkeypatch, follow, remedy, stage, arguments):
    follow(operator := Operator(takeover, stage, remedy, monkeypatch), **arguments)
    operator.check_result()


def test_a_stop_converts_the_key_of_a_tpm(takeover, monkeypatch, tpm_spec):
    takeover.host.adopted.delete()
    (op := Operator(takeover, BACK, remedies.STOP, monkeypatch)).create(tpm_spec)
    op.domain.create()
    op.see("It names the key of its TPM")
    release_cases.stop(op)
    op.check_result()
    op.domain.create()


def test_each_remedy_has_a_case():
    followed = {row.values[1:3] for row in CASES}
    names = {text: name for name, text in vars(remedies).items() if re.fullmatch("[A-Z][A-Z_]+", name)}
    needed = names.keys() - {remedies.ADOPT_AS_IT_IS}
    assert [names[text] for text in needed - {text for text, _ in followed}] == []
    variants = remedies._WHEN_SET_ASIDE
    assert [(names[text], at) for text in variants for at in (BEFORE, ASIDE) if (text, at) not in followed] == []
