"""Replay of recorded API calls against a cloud, comparing its responses with the recorded responses."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

from kilonova.clients.rest import Body, RemoteUnavailable, Response, Transport, TransportError, format_query
from kilonova.core import clock, ids, json
from kilonova.core.errors import Unauthenticated
from kilonova.http.masking import BASE64_KEYS, MASK, mask_json
from kilonova.lab.calls.body_comparison import Matcher
from kilonova.lab.calls.recording import (
    CLOUD_URL_PLACEHOLDER,
    NAMED_COLLECTIONS,
    Call,
    Caller,
    Recording,
    replace_base_url,
)
from kilonova.lab.calls.recording_diff import STATE_STATUSES, Step, compare_response
from kilonova.lab.calls.volatile_values import contains_transition

_SETTLE_TIMEOUT: Final = 3.0  # seconds to retry a step when no resource is visibly in transition
_POLL_INTERVAL: Final = 0.1
_CHUNK_SIZE: Final = 1024 * 1024
_BASE64_PLACEHOLDER: Final = "Cg=="  # an empty line
_OWN_HEADERS: Final = {"Content-Type": "application/json", "X-Kilonova-Page": "1"}  # exempt from injected faults


class ReplayLoginFailed(Unauthenticated):
    code = "replay_login_failed"
    message = "The replay cannot log in as {user} (status {status}). Name credentials of this user with --os-cloud."


class Replay:
    """A session that replays recorded API calls against a cloud.

    passwords: the users' passwords, by user name.
    timeout: seconds for which a call is retried until its response matches the recorded one.

    Secrets that were masked in the recording are all sent as one random password, so that the replay can log in as the
    users that it creates.
    """

    def __init__(
        self, recording: Recording, base_url: str, transport: Transport, passwords: Mapping[str, str], timeout: float
    ) -> None:
        self._names, self._base_url, self._transport = recording.names, base_url, transport
        self._passwords, self._timeout, self._secret = passwords, timeout, ids.new_password(20)
        self._matcher = Matcher(outdated=not recording.version)
        self._tokens: dict[Caller, str] = {}

    def run(self, step: Step) -> list[str]:
        """Replay one recorded API call until its response matches or time runs out; return a line per difference.

        Raises ReplayLoginFailed or RemoteUnavailable.
        """
        matcher, began = replace(self._matcher, lenient=not step.reads), clock.monotonic()
        while True:
            reply = self._resend(step.call)
            response = json.loads(replace_base_url(mask_json(reply.body), self._base_url))
            differences = compare_response(matcher, step.call, reply.status, response)
            if not differences or clock.monotonic() - began >= self._get_retry_timeout(step, reply.status, response):
                return differences
            clock.sleep(_POLL_INTERVAL)

    def _get_retry_timeout(self, step: Step, status: int, response: Any) -> float:
        """Return for how many seconds to retry a replayed API call whose response differs from the recorded one.

        A write is retried only if it was rejected, because it may have come too early.
        """
        briefly = min(_SETTLE_TIMEOUT, self._timeout)
        if not step.reads:
            return {409: self._timeout, 400: briefly}.get(status, 0) if step.call.status < 300 else 0
        if status not in STATE_STATUSES:
            return 0
        return self._timeout if step.polled or contains_transition(response) else briefly

    def _resend(self, call: Call) -> Response:
        headers = dict(call.headers)
        if call.caller is not None:
            headers["X-Auth-Token"] = self._tokens.get(call.caller) or self._log_in(call.caller)
            self._resolve_named_ids(call, headers["X-Auth-Token"])
        return self._send(call.method, self._matcher.translate(call.path), headers, self._build_body(call))

    def _build_body(self, call: Call) -> Body:
        if call.body is None:
            return _generate_zeros(call.data_size) if call.data_size else None
        text = self._matcher.translate(json.dump_str(call.body)).replace(CLOUD_URL_PLACEHOLDER, self._base_url)
        for key in BASE64_KEYS:
            text = text.replace(f'"{key}":"{MASK}"', f'"{key}":"{_BASE64_PLACEHOLDER}"')
        return text.replace(f'"{MASK}"', f'"{self._secret}"').encode()

    def _log_in(self, caller: Caller) -> str:
        domain = {"id": "default"}
        user = {"name": caller.user, "domain": domain, "password": self._passwords.get(caller.user, self._secret)}
        auth: dict[str, Any] = {"identity": {"methods": ["password"], "password": {"user": user}}}
        if caller.project:
            auth["scope"] = {"project": {"name": caller.project, "domain": domain}}
        elif caller.system:
            auth["scope"] = {"system": {"all": True}}
        response = self._send("POST", "/identity/v3/auth/tokens", _OWN_HEADERS, json.dumps({"auth": auth}))
        if response.status != 201:
            raise ReplayLoginFailed(user=caller.user, status=response.status)
        token = response.json()["token"]
        self._matcher.pair(caller.user_id, token["user"]["id"])
        if caller.project and caller.project_id:
            self._matcher.pair(caller.project_id, token["project"]["id"])
        return self._tokens.setdefault(caller, response.headers["x-subject-token"])

    def _resolve_named_ids(self, call: Call, token: str) -> None:
        """Map the image and network ids of a recorded API call to this cloud's ids, by name, if not yet mapped."""
        request = call.path + json.dump_str(call.body)
        for kind, path in NAMED_COLLECTIONS.items():
            for old, name in self._names.get(kind, {}).items():
                if old in request and old not in self._matcher.partners:
                    response = self._send(
                        "GET", path + format_query({"name": name}), _OWN_HEADERS | {"X-Auth-Token": token}, None
                    )
                    if response.status == 200 and len(matches := response.json()[kind]) == 1:
                        self._matcher.pair(old, matches[0]["id"])

    def _send(self, method: str, path: str, headers: Mapping[str, str], body: Body) -> Response:
        try:
            return Response(*self._transport.send(method, self._base_url + path, headers, body))
        except TransportError as error:
            raise RemoteUnavailable(service=path.split("/")[1], reason=str(error)) from error


def _generate_zeros(size: int) -> Iterator[bytes]:
    return (bytes(min(_CHUNK_SIZE, size - start)) for start in range(0, size, _CHUNK_SIZE))
