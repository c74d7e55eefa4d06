"""Serves a function with `listen` as a route of FastAPI on uvicorn. Only such a replica imports this file."""

import asyncio
import contextlib
import contextvars
import copy
import functools
import inspect
import json
import socket
import typing
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from typing import Any

import fastapi
import pydantic
import pydantic_core
import uvicorn
from fastapi.encoders import jsonable_encoder
from fastapi.exception_handlers import http_exception_handler
from fastapi.exceptions import RequestValidationError
from fastapi.responses import JSONResponse, Response, StreamingResponse
from starlette.datastructures import Headers, QueryParams
from starlette.exceptions import HTTPException

from .app import Definition
from .calls import Calls, Refusal, check_ended
from .conversion import describe_errors, plain
from .mapping import stream_async
from .routes import Stopper
from .server import TOO_LARGE, Server
from .values import MAX_BODY_BYTES
from .work import Handler, Work

_LISTS = (list, tuple, set, frozenset, Sequence)
_DEFAULT_TYPES = ("", "application/x-www-form-urlencoded", "text/plain")
_disconnect: contextvars.ContextVar["asyncio.Future[Any]"] = contextvars.ContextVar("covey.disconnect")


def _dump(content: Any) -> bytes:
    return bytes(pydantic_core.to_json(content, inf_nan_mode="null"))


def _marked(hint: Any, *marks: Any) -> Any:
    annotated: Any = typing.Annotated
    return annotated[(Any if hint is inspect.Parameter.empty else hint, *marks)]


def _by_name(parameter: inspect.Parameter) -> inspect.Parameter:
    """FastAPI takes pydantic's own Field only in an annotation."""
    if type(field := parameter.default) is pydantic.fields.FieldInfo:
        default = parameter.empty if field.default is pydantic_core.PydanticUndefined else field.default
        parameter = parameter.replace(annotation=_marked(parameter.annotation, field), default=default)
    return parameter.replace(kind=parameter.KEYWORD_ONLY)


class _Json(JSONResponse):  # type: ignore[misc]
    render = staticmethod(_dump)


async def _refuse(request: Any, error: Any) -> Response:
    """Adds the text `error` to FastAPI's `detail`."""
    if isinstance(error, RequestValidationError):
        detail = jsonable_encoder(error.errors(), custom_encoder={bytes: lambda data: data.decode(errors="replace")})
        return _Json({"detail": detail, "error": describe_errors(error.errors(), {})}, 400)
    if error.status_code < 400:
        return await http_exception_handler(request, error)
    return _Json({"detail": error.detail, "error": str(error.detail)}, error.status_code, error.headers)


def _is_list(hint: Any) -> bool:
    kind = typing.get_origin(hint) or hint
    return kind in _LISTS or (kind is not dict and kind is not Mapping and any(map(_is_list, typing.get_args(hint))))


class _Endpoint:
    """FastAPI takes each parameter from one place. A request that names some in the other gets a route that declares them there."""

    def __init__(self, calls: Calls, handler: Handler, path: str) -> None:
        self._calls, self._handler, self._path, self._types = calls, handler, path, handler.types
        if any(each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD) for each in self._types.parameters):
            raise TypeError(f"{handler.name} is a web endpoint, so it cannot have *args or **kwargs; take a dict, or a fastapi.Request")
        self._app_for = functools.lru_cache(256)(self._make_app)
        self._query: dict[str, Any] = {}
        self._body: dict[str, Any] = {}
        declared = self._make_app((), ()).routes[-1].dependant
        self._query, self._body = ({each.alias: each for each in some} for some in (declared.query_params, declared.body_params))
        self._is_form = any(isinstance(each.field_info, fastapi.params.Form) for each in self._body.values())

    def _make_app(self, in_query: tuple[str, ...], in_body: tuple[str, ...]) -> Any:
        parameters = {each.name: _by_name(each) for each in self._types.parameters}
        for alias in (*in_query, *in_body):
            field = self._query.get(alias) or self._body[alias]
            place = fastapi.Query(alias=alias) if alias in in_query else fastapi.Body(alias=alias, embed=True)
            hint = _marked(field.field_info.annotation, *field.field_info.metadata, place)
            default = inspect.Parameter.empty if field.field_info.is_required() else field.get_default()
            parameters[field.name] = parameters[field.name].replace(annotation=hint, default=default)
        for name, each in parameters.items() if self._handler.max_size else ():
            parameters[name] = each.replace(annotation=_marked(each.annotation, fastapi.Body()))

        async def endpoint(**arguments: Any) -> Any:
            return await self._call(arguments)

        result = inspect.Signature.empty if self._types.yields else self._types.result
        endpoint.__signature__ = inspect.Signature(list(parameters.values()), return_annotation=result)  # type: ignore[attr-defined]
        handlers: Any = dict.fromkeys((RequestValidationError, HTTPException), _refuse)
        app = fastapi.FastAPI(openapi_url=None, default_response_class=_Json, exception_handlers=handlers)
        app.add_api_route(self._path, endpoint, methods=["POST"] if self._handler.max_size else ["GET", "POST"])
        return app

    def _names_in_body(self, body: Any, others: Mapping[str, Any], in_query: QueryParams) -> tuple[str, ...]:
        """Returns nothing if FastAPI takes the body as it is."""
        if not isinstance(body, dict) or not body or self._handler.max_size:
            return ()
        named = tuple(each for each in self._query if each in body)
        if twice := [each for each in named if each in in_query]:
            raise Refusal(400, f"{twice[0]} is given in both the query and the body")
        if len(others) != 1 or getattr((only := next(iter(others.values()))).field_info, "embed", False):
            return named
        if not body.keys() <= self._query.keys() | others.keys():
            return ()
        value, errors = only.validate(body)
        fields = getattr(value, "model_fields_set", None) or body.keys() & getattr(value, "__dict__", ())
        return () if not errors and (fields or (isinstance(value, dict) and not self._query)) else (*named, only.alias)

    def choose(self, scope: dict[str, Any], data: bytes) -> Any:
        """Returns the app for a request. A body that is JSON counts as such under any type that curl and others send by default."""
        query, body = QueryParams(scope["query_string"]), None
        in_query = tuple(name for name, each in self._body.items() if name in query and _is_list(each.field_info.annotation))
        others = {name: each for name, each in self._body.items() if name not in in_query}
        is_raw = not self._handler.max_size and [each.field_info.annotation for each in others.values()] in ([bytes], [str])
        kind = Headers(scope=scope).get("content-type", "").partition(";")[0]
        if data and not self._is_form and (kind == "application/json" or (kind in _DEFAULT_TYPES and not is_raw)):
            with contextlib.suppress(ValueError, RecursionError):
                body, headers = json.loads(data), [each for each in scope["headers"] if each[0] != b"content-type"]
                scope["headers"] = [*headers, (b"content-type", b"application/json")]
        in_query = () if self._is_form or self._handler.max_size else in_query
        in_body = self._names_in_body(body, others, query)
        if in_query and len(others) == 1 and isinstance(body, dict) and body.keys() <= self._query.keys() | others.keys():
            in_body = tuple({*in_body, *others})
        with contextlib.suppress(AssertionError):  # no query can have such a list
            return self._app_for(in_query, in_body)
        return self._app_for((), ())

    async def _call(self, arguments: dict[str, Any]) -> Any:
        """Runs the function as any other call, in its turn and with its timeout."""
        calls, types, disconnect, kinds = self._calls, self._types, _disconnect.get(), list[str]()
        copied = {each.name for each in (*self._query.values(), *self._body.values())} if calls.policy.retry_on else ()

        def encode(value: Any, error: BaseException | None) -> dict[str, Any]:
            return {"value": None if error else list(map(types.shape, value)) if types.yields else plain(value), "error": error}

        def encode_item(item: Any) -> bytes:
            text = isinstance(item, str) and "text/plain"
            kinds[:] = kinds or [text or ("application/octet-stream" if isinstance(item, bytes) else "application/x-ndjson")]
            if isinstance(item, str | bytes):
                return item.encode() if isinstance(item, str) else item
            return _dump(jsonable_encoder(types.shape(item))) + b"\n"

        def prepare() -> Work:
            own = {name: copy.deepcopy(each) if name in copied else each for name, each in arguments.items()}
            bound = inspect.BoundArguments(self._handler.signature, own)  # type: ignore[arg-type]
            return Work(self._handler, bound.args, bound.kwargs, encode, calls.policy, encode_item=encode_item)

        def run(put: Callable[[Any], None], stopper: Stopper) -> None:
            def poll(work: Work, items: list[bytes]) -> None:
                if stopper.stopped.is_set() or (disconnect.done() and calls.workers.withdraw(work)):
                    raise ConnectionAbortedError
                if items:
                    put(b"".join(items))

            outcome = check_ended(calls.run(prepare, poll))
            put(outcome | {"refusal": outcome["error"] and calls.public_failure(self._handler.name, outcome["error"])})

        async def rest(part: Any) -> AsyncIterator[bytes]:
            async with contextlib.aclosing(parts):
                while isinstance(part, bytes):
                    yield part
                    part = await anext(parts)
            if part["error"]:
                raise RuntimeError("the stream is cut off")  # so that the client sees that the body is incomplete

        try:
            first = await anext(parts := stream_async(run))
        except (Refusal, ConnectionAbortedError) as error:
            raise HTTPException(getattr(error, "status", 502), str(error) or "the replica has ended") from None
        if isinstance(first, bytes):
            return StreamingResponse(rest(first), media_type=kinds[0])
        await parts.aclose()
        if isinstance(first["error"], HTTPException | RequestValidationError):
            raise first["error"]
        if first["error"]:
            raise HTTPException(*first["refusal"])
        is_empty = inspect.isgeneratorfunction(self._handler.function) or inspect.isasyncgenfunction(self._handler.function)
        return Response() if is_empty else first["value"]


class WebServer(Server):
    """Gives a connection to uvicorn for its web requests, and takes it back for others. uvicorn runs on the loop of the user's coroutines."""

    def __init__(self, definition: Definition, calls: Calls, *more: Any) -> None:
        self._endpoints = {(path := definition.web_path(name)): _Endpoint(calls, each, path) for name, each in calls.handlers.items()}
        state = uvicorn.server.ServerState()
        config = uvicorn.Config(self._answer, interface="asgi3", ws="none", lifespan="off", log_level="warning", timeout_keep_alive=1 << 30)
        config.load()
        self._protocol = functools.partial(config.http_protocol_class, config=config, server_state=state)
        self._passed_on = state.connections
        super().__init__(definition, calls, *more)

    def passes_on(self, connection: socket.socket) -> bool:
        async def connect(own: socket.socket) -> None:
            state: dict[str, asyncio.Protocol] = {}  # each request gets a copy
            state["covey"] = self._protocol(app_state=state)
            await asyncio.get_running_loop().connect_accepted_socket(lambda: state["covey"], own)

        if not (start := connection.recv(32, socket.MSG_PEEK)) or start.partition(b" ")[2].startswith((b"/covey/", b"/v2/health/")):
            return False
        self.calls.workers.loop.finish(connect(socket.socket(fileno=connection.detach())))
        return True

    def has_connections(self) -> bool:
        return bool(self._passed_on) or super().has_connections()

    def _take_back(self, transport: asyncio.Transport, scope: dict[str, Any], body: bytes) -> None:
        (own := transport.get_extra_info("socket").dup()).setblocking(True)
        transport.abort()
        self.unanswered[own] = scope["method"], f"{scope['path']}?{scope['query_string'].decode('latin-1')}", Headers(scope=scope), body
        self.process_request(own, scope["client"])

    async def _answer(self, scope: dict[str, Any], receive: Any, send: Any) -> None:
        async def send_message(message: dict[str, Any]) -> None:
            closes = self.is_retiring and message["type"] == "http.response.start"
            await send(message | {"headers": [*message["headers"], (b"connection", b"close")]} if closes else message)

        async def receive_again() -> Any:
            return unread.pop() if unread else await asyncio.shield(disconnect)

        data, message = bytearray(), dict[str, Any](more_body=True)
        while message.get("more_body") and len(data) <= MAX_BODY_BYTES:
            data += (message := await receive()).get("body", b"")
        if message.get("type") == "http.disconnect":
            return
        unread, disconnect = [{"type": "http.request", "body": (body := bytes(data))}], asyncio.ensure_future(receive())
        _disconnect.set(disconnect)
        transport = scope["state"].pop("covey").transport
        try:
            if len(body) > MAX_BODY_BYTES:
                raise Refusal(413, TOO_LARGE)
            if (endpoint := self._endpoints.get(scope["path"])) is not None:
                await endpoint.choose(scope, body)(scope, receive_again, send_message)
            elif not transport.is_closing():
                self._take_back(transport, scope, body)
                await disconnect  # or uvicorn would report that the request has no answer
        except Refusal as refusal:
            await JSONResponse({"error": str(refusal)}, refusal.status)(scope, receive_again, send_message)
        finally:
            disconnect.cancel()
