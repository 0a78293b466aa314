"""The wire format of RPC messages and errors: JSON (msgspec), with the request context next to the body.

Both transports use it. An error is sent as (kind, code, text, details) and re-raised as the class that declares the
code. If the receiver does not know the code (another release, or a module that it has not imported), the error's base
kind is raised instead.
"""

from __future__ import annotations

from typing import Any

import msgspec

from kilonova.bus.calls import CALLS
from kilonova.bus.rpc_method import Call
from kilonova.core.context import Context
from kilonova.core.errors import KINDS, Invalid, KilonovaError, kind_of


class Message(msgspec.Struct, frozen=True, omit_defaults=True):
    """The envelope of an RPC request: method name, request struct as raw JSON, and `Context.to_message()`."""

    call: str
    body: msgspec.Raw
    context: dict[str, Any] | None = None


class ErrorMessage(msgspec.Struct, frozen=True, omit_defaults=True):
    """The wire form of an error."""

    kind: str
    code: str
    text: str
    details: dict[str, Any] = {}


class Reply(msgspec.Struct, frozen=True, omit_defaults=True):
    """The envelope of an RPC reply: either a body or a fault."""

    body: msgspec.Raw = msgspec.Raw(b"null")
    fault: ErrorMessage | None = None


class MessageInvalid(Invalid):
    """A message is malformed, names an unknown RPC method, or does not match the method's request type."""

    code, message = "bad_message", "The message {call} cannot be read: {reason}."


_ENCODER = msgspec.json.Encoder()
_MESSAGE = msgspec.json.Decoder(Message)
_REPLY = msgspec.json.Decoder(Reply)


_decoders: dict[object, msgspec.json.Decoder[Any]] = {}  # cache, by message struct type


def _get_decoder(type_: Any) -> msgspec.json.Decoder[Any]:
    decoder = _decoders.get(type_)
    if decoder is None:
        decoder = _decoders[type_] = msgspec.json.Decoder(type_)
    return decoder


def encode_request(row: Call[Any, Any], request: msgspec.Struct, ctx: Context | None) -> bytes:
    """Encode an RPC request with its context.

    row: the RPC method's declaration. Raises TypeError if the request is not of the declared type.
    """
    if type(request) is not row.request:
        raise TypeError(f"{row.name} takes {row.request.__name__}, not {type(request).__name__}")
    context = None if ctx is None else ctx.to_message()
    return _ENCODER.encode(Message(row.name, msgspec.Raw(_ENCODER.encode(request)), context))


def decode_request(data: bytes) -> tuple[Call[Any, Any], Any, dict[str, Any] | None]:
    """Decode an RPC request into (method, request, serialized context).

    Raises MessageInvalid if the method is unknown or the body does not match its request type.
    """
    try:
        message = _MESSAGE.decode(data)
    except msgspec.MsgspecError as error:
        raise MessageInvalid(call="?", reason=str(error)) from error
    row = CALLS.get(message.call)
    if row is None:
        raise MessageInvalid(call=message.call, reason="no such row")
    try:
        return row, _get_decoder(row.request).decode(message.body), message.context
    except msgspec.MsgspecError as error:
        raise MessageInvalid(call=message.call, reason=str(error)) from error


def encode_reply(row: Call[Any, Any], value: Any) -> bytes:
    """Encode an RPC reply. row: the RPC method's declaration. Raises TypeError for a value of the wrong type."""
    if not isinstance(value, row.reply or type(None)):
        raise TypeError(f"{row.name} answers {row.reply.__name__ if row.reply else None}, not {type(value).__name__}")
    return _ENCODER.encode(Reply(msgspec.Raw(_ENCODER.encode(value))))


def encode_fault(error: Exception) -> bytes:
    """Encode an error as an RPC reply.

    An exception that is not a domain error is sent as "internal" without its message, which is only logged.
    """
    return _ENCODER.encode(Reply(fault=_to_error_message(error)))


def decode_reply(row: Call[Any, Any], data: bytes) -> Any:
    """Decode an RPC reply and return its value, or raise the error that it carries.

    row: the declaration of the RPC method that was called.
    """
    reply = _REPLY.decode(data)
    if reply.fault is not None:
        raise to_exception(reply.fault)
    return None if row.reply is None else _get_decoder(row.reply).decode(reply.body)


def to_exception(fault: ErrorMessage) -> KilonovaError:
    """Rebuild an exception that was received over RPC.

    Its class is found by its error code. For an unknown code, the base class (such as NotFound) is used.
    """
    kind = next((kind for kind in KINDS if kind.code == fault.kind), KilonovaError)
    error_class = _find_error_class(kind, fault.code) or kind
    error = error_class.__new__(error_class)  # not through its __init__, which may take other arguments
    KilonovaError.__init__(error, fault.text, **fault.details)
    return error


def _to_error_message(error: Exception) -> ErrorMessage:
    if not isinstance(error, KilonovaError):
        return ErrorMessage(KilonovaError.code, KilonovaError.code, f"{KilonovaError.message} ({type(error).__name__})")
    try:
        details = msgspec.to_builtins(error.details, str_keys=True)
    except (TypeError, ValueError):  # an unserializable detail must not hide the error itself
        details = {key: str(value) for key, value in error.details.items()}
    return ErrorMessage(kind_of(error).code, error.code, error.text, details)


def _find_error_class(kind: type[KilonovaError], code: str) -> type[KilonovaError] | None:
    if kind.code == code:
        return kind
    for child in kind.__subclasses__():
        if child in KINDS:
            continue
        if error_class := _find_error_class(child, code):
            return error_class
    return None
