"""Instance actions, their events and notifications equal those that Nova 34 had for the same requests."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

from tests.contract.lifecycle import describe, live
from tests.scenario.running_cloud import image, network, start_cloud
from tests.scenario.sent_notifications import CONFIG

DIFFERENCES: Final = (
    # Nova starts an evacuated guest and stops it again. Here it never runs.
    ("events", "evacuate", " compute_stop_instance", ""),
    ("notifications", "evacuate", " power_off.start power_off.end", ""),
    # Offloading has its own event also if it follows at once.
    ("events", "shelve", "_instance", "_instance compute_shelve_offload_instance"),
    # Nova's events lie within each other. Here one ends when the next begins.
    ("events", "live-migration", "live_migration compute_pre_live", "pre_live_migration compute_live"),
)
"""Where in the recording, what Nova has there, and what Kilonova has."""


def test_the_life_of_a_server_is_recorded_and_notified_as_by_nova(tmp_path: Path) -> None:
    expected = json.loads(Path(__file__).with_name("lifecycle.json").read_text())
    for part, action, theirs, ours in DIFFERENCES:
        expected[part][action] = expected[part][action].replace(theirs, ours)
    with start_cloud(tmp_path / "state", config=CONFIG) as here:
        actions = live(here.admin.at("2.96").ok, image(here.admin), "42", network(here.admin))
    found = describe(actions, [tmp_path / "state/kilonova.log"])
    wrong = {
        (part, name): (value, found[part].get(name))
        for part in expected
        for name, value in expected[part].items()
        if value != found[part].get(name)
    }
    assert not wrong, "\n".join(map(str, wrong.items()))
