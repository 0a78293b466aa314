"""A browser's session: its start, its resumption after a reload, a change of the project, and its end."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from kilonova.clients.rest import Doc
from kilonova.webui import one_time_keys, sign_in
from kilonova.webui.session_cookie import Session, SessionEnded
from kilonova.webui.sign_in import Login, SignInRefused, WebUiContext

_MAX_EARLIER_TOKENS: Final = 3  # a cookie holds at most 4096 bytes


def start(login: Login) -> Session:
    """Return the session for a new token."""
    project = login.details["project"]
    return Session(login.token, project["id"], project["name"], project["domain"]["name"], renewal_key=login.next_key)


def resume(page: WebUiContext, client: str, host: str, session: Session) -> tuple[Session, Login]:
    """Check a session's token. In a session by one-time key, replace a token that has expired or was lost in a reset.

    The renewal key is not used up, because several tabs may renew at once. Raises SessionEnded.
    """
    if login := sign_in.validate(page, client, session.token):
        return session, login
    owner = sign_in.find_key_owner(page, host, session.renewal_key)
    if owner is None:
        raise SessionEnded
    for project, domain in ((session.project_name, session.project_domain), ("admin", "Default")):
        with suppress(SignInRefused):  # a reset may have removed the project
            login = sign_in.by_password(page, client, "admin", owner.admin_password, project, project_domain=domain)
            one_time_keys.extend(owner.state_dir, session.renewal_key)
            return replace(start(login), earlier_tokens=session.earlier_tokens, renewal_key=session.renewal_key), login
    raise SessionEnded


def switch_project(page: WebUiContext, client: str, session: Session, project_id: str) -> tuple[Session, Login]:
    """Exchange a session's token for one in another project. Raises SignInRefused.

    The previous token stays valid, because a server that is being built may still need it.
    """
    login = sign_in.by_token(page, client, session.token, project_id)
    earlier = (session.token, *session.earlier_tokens)
    for token in earlier[_MAX_EARLIER_TOKENS:]:
        sign_in.revoke(page, client, token)
    return replace(start(login), earlier_tokens=earlier[:_MAX_EARLIER_TOKENS], renewal_key=session.renewal_key), login


def end(page: WebUiContext, client: str, session: Session) -> None:
    """Revoke a session's tokens and its renewal key."""
    if page.owner and session.renewal_key:
        one_time_keys.consume(page.owner.state_dir, session.renewal_key)
    for token in (session.token, *session.earlier_tokens):
        sign_in.revoke(page, client, token)


def describe(login: Login) -> Doc:
    """Return the facts of a session that scripts may know. An application credential has a fixed project."""
    return login.describe() | {"fixed_project": "application_credential" in login.details}
