"""Turns a web request into arguments, and a generator or a response object into the parts of an answer."""

import inspect
import urllib.parse
from collections.abc import Iterable
from typing import Any, NamedTuple

from .calls import Calls, Refusal
from .channel import Channel
from .conversion import convert, from_query
from .values import dump_json
from .work import Handler, Work

_OWN_HEADERS = (b"connection", b"transfer-encoding", b"content-length")


class Head(NamedTuple):
    """Precedes the bytes in the channel of a call."""

    status: int
    lines: bytes


def _head_of(status: int, headers: Iterable[tuple[bytes, bytes]]) -> Head:
    lines = [name + b": " + value for name, value in headers if name.lower() not in _OWN_HEADERS]
    if any(b"\r" in each or b"\n" in each for each in lines):
        raise RuntimeError("a header of the response has a line break")
    return Head(int(status), b"".join(each + b"\r\n" for each in lines))


async def _run_response(response: Any, items: Channel) -> None:
    """The responses of Starlette and FastAPI are ASGI apps."""
    import asyncio

    async def receive() -> dict[str, str]:
        while not items.is_closed:
            await asyncio.sleep(0.1)
        return {"type": "http.disconnect"}

    async def send(message: dict[str, Any]) -> None:
        if message["type"] == "http.response.start":
            await items.put_async(_head_of(message["status"], message.get("headers", ())), 0)
        elif body := message.get("body"):
            await items.put_async(bytes(body), len(body))

    await response({"type": "http", "method": "GET", "headers": [], "asgi": {"version": "3.0"}}, receive, send)


def _allow_streaming(work: Work) -> Work:
    items = work.items = Channel()

    def encode_item(item: Any) -> bytes:
        if isinstance(item, bytes):
            kind, data = b"application/octet-stream", item
        elif isinstance(item, str):
            kind, data = b"text/plain; charset=utf-8", item.encode()
        else:
            kind, data = b"application/x-ndjson", dump_json(item) + b"\n"
        if not items.has_had_items:
            items.put(_head_of(200, [(b"Content-Type", kind)]), 0)
        return data

    def adapt(value: Any) -> Any:
        if inspect.isgenerator(value) or inspect.isasyncgen(value):
            encode = work.encode
            work.encode = lambda result, error: encode(result, error) | {"is_stream": True}
        return _run_response(value, items) if callable(value) and hasattr(value, "status_code") else value

    work.encode_item, work.adapt = encode_item, adapt
    return work


def _parse_query(query: str) -> dict[str, list[str]]:
    """http.server has read the request's line as Latin-1."""
    try:
        return urllib.parse.parse_qs(query.encode("latin-1").decode(), keep_blank_values=True, errors="strict")
    except UnicodeError:
        raise Refusal(400, "the query must be UTF-8") from None


def prepare_web(calls: Calls, handler: Handler, query: str, body: Any, text: bytes) -> Work:
    """Raises Refusal. `text` is the body's JSON."""
    if handler.max_size:
        return calls.prepare_json(handler, [body], {}, convert, 400, text)
    if not isinstance(body, dict):
        raise Refusal(400, "the body must be a JSON object with the arguments by name")
    given: dict[str, Any] = {key: (from_query, texts) for key, texts in _parse_query(query).items()}
    if body and (whole := handler.parameters.of_body) and handler.parameters.names.isdisjoint(body) and whole not in given:
        body = {whole: body}
    if twice := given.keys() & body.keys():
        raise Refusal(400, f"{min(twice)} is given in both the query and the body")
    given |= {key: (convert, value) for key, value in body.items()}
    return _allow_streaming(calls.prepare_json(handler, [], given, lambda pair, hint, where: pair[0](pair[1], hint, where), 400, text))
