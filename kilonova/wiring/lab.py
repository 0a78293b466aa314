"""The laboratory of a cloud in one process. It exists only if the cloud listens on a loopback address."""

from __future__ import annotations

from kilonova.compute.api_context import ApiContext
from kilonova.conf.all_in_one import AllInOne
from kilonova.http.noauth import is_loopback
from kilonova.lab.app import make_app
from kilonova.lab.lab_context import LabContext
from kilonova.wiring.embedded import Embedded
from kilonova.wiring.parts import WsgiApp


def lab_apps(settings: AllInOne, api: ApiContext, embedded: Embedded) -> dict[str, WsgiApp]:
    """The laboratory's API under its prefix; nothing if other machines can reach the cloud."""
    if not is_loopback(settings.host):
        return {}
    lab = LabContext(api)
    return {"lab": make_app(lab, auth_uri=embedded.settings.identity_url, behind=embedded.behind("lab"))}
