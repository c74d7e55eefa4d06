"""A replica's routes: those of docs/how-to/app-calls.md."""

import array
import contextlib
import dataclasses
import functools
import http.server
import json
import os
import re
import select
import socket
import socketserver
import struct
import time
from collections.abc import Callable
from typing import Any

from .._exceptions import Error
from . import app_state, host, stored_calls
from .app import Definition
from .calls import Calls, Refusal, check_ended
from .commits import describe_writes
from .output import Output
from .routes import KEY_SECRET, is_readable, token_in
from .spawned import SpawnedCalls
from .values import MAX_BODY_BYTES, dump_pickle, is_same_secret, load_pickle, sign
from .work import Work

TOO_LARGE = "the request must not exceed 64 MiB; pass large data through a volume"
_POLL_S = 0.05
_HOLD_S = 1
_DRAIN_S = 3600
_SO_ATTACH_FILTER = 26
_DROP_SYN = ((0x30, 0, 0, 13), (0x45, 0, 1, 2), (0x06, 0, 0, 0), (0x06, 0, 0, 0xFFFFFFFF))  # classic BPF, on the flags of a TCP header


def _refuse_constant(name: str) -> None:
    raise ValueError(f"{name} is not a number")


class _Connection(http.server.BaseHTTPRequestHandler):
    """It needs only the standard library."""

    server: "Server"
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    _is_streaming = False

    def log_message(self, format: str, *args: Any) -> None:
        pass

    def handle(self) -> None:
        self.close_connection = False
        with contextlib.suppress(ConnectionError):
            if first := self.server.unanswered.pop(self.connection, None):
                self.command, self.path, self.headers, body = first
                self.close_connection = self.headers.get("Connection") == "close"
                self._answer(body)
            while not self.close_connection and not self.server.passes_on(self.connection):
                self.handle_one_request()

    def _has_left(self) -> bool:
        try:
            return is_readable(self.connection) and not self.connection.recv(1, socket.MSG_PEEK)
        except OSError:
            return True

    def _send_json(self, status: int, value: Any) -> None:
        body = json.dumps(value).encode()
        self.close_connection |= status != 200 or self.server.is_retiring  # a refused request's body may be unread
        reason = self.responses[status][0] if status in self.responses else "Refused"
        head = f"HTTP/1.1 {status} {reason}\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n"
        head += "Connection: close\r\n\r\n" if self.close_connection else "\r\n"
        self.wfile.write(head.encode() + (b"" if self.command == "HEAD" else body))

    def _send_lines(self, data: bytes, is_last: bool = False) -> None:
        """Sends a part of an answer with status 200 that has lines of JSON."""
        head = b"" if self._is_streaming else b"HTTP/1.1 200 OK\r\nContent-Type: application/x-ndjson\r\nTransfer-Encoding: chunked\r\n\r\n"
        self._is_streaming = not is_last
        self.wfile.write(b"%b%x\r\n%b\r\n%b" % (head, len(data), data, b"0\r\n\r\n" if is_last else b""))

    def _read_body(self) -> bytes:
        if "Transfer-Encoding" in self.headers:
            raise Refusal(411, "the request needs a Content-Length")
        length = self.headers.get("Content-Length", "0")
        if not (length.isascii() and length.isdigit()) or len(length) > 18 or int(length) > MAX_BODY_BYTES:
            raise Refusal(413, TOO_LARGE)
        return self.rfile.read(int(length))

    def _answer(self, data: bytes | None = None) -> None:
        path, _, query = self.path.partition("?")
        try:
            try:
                body = json.loads((self._read_body() if data is None else data) or b"{}", parse_constant=_refuse_constant)
            except (ValueError, RecursionError) as error:
                raise Refusal(400, f"the body is not JSON: {error}") from None
            if path.startswith((f"/covey/{host.this.app}/", f"/covey/{host.this.app.partition('.')[0]}/")):
                self._answer_caller(path.split("/")[3:], query, body)
            elif path == "/v2/health/ready":
                self._send_json(200, {"ready": True})
            else:
                raise Refusal(404, f"there is no such route; the app has: {' '.join(self.server.paths.values()) or 'none for the web'}")
        except Refusal as refusal:
            if refusal.status not in (423, 429) and "X-Forwarded-For" in self.headers:  # the others are part of normal operation
                host.log(f"{self.command} {path!r:.200} was refused with status {refusal.status}: {str(refusal)!r:.1000}")
            self._send_json(refusal.status, {"error": str(refusal)})

    do_GET = do_HEAD = do_POST = do_PUT = do_DELETE = _answer

    def _answer_caller(self, parts: list[str], query: str, body: Any) -> None:
        server, is_run = self.server, bool(host.this.run_prefix)
        if server.token and not self._has_token():  # other users of this machine can go round the gateway
            raise Refusal(401, "the request needs the app's token as `Authorization: Bearer TOKEN`")
        match self.command, parts:
            case "POST", ["call"] if fired := re.fullmatch("fired=([0-9]{1,18})", query):
                self._run_firing(self._checked(body), int(fired[1]))
            case (("POST" | "PUT"), ["call"]):
                call = self._admitted(self._checked(body, takes_json=True))
                self._run_call(lambda: server.calls.prepare(call), is_run and "pickle" in call, str(body.get("then")))
            case "POST", ["stream"]:
                self._run_stream(self._admitted(self._checked(body)), is_run)
            case "POST", ["state"]:
                self._send_json(200, self._signed(self._use_state(*load_pickle(self._checked(body)["pickle"]))))
            case "PUT", ["expire"]:
                self._checked(body)
                server.is_expired = True
                self._send_json(200, None)
            case "GET", ["about"]:
                self._send_json(200, {"capacity": server.definition.capacity(), "paths": server.paths})
            case "GET", ["hold"]:
                time.sleep(_HOLD_S if query == "load=true" else 0)
                self._send_json(200, None)
            case "GET", ["drain"]:
                if "X-Forwarded-For" in self.headers:
                    raise Refusal(403, "only the replica's daemon may drain it")
                self._send_json(200, server.spawned.request("drain"))
            case "PUT", ["spawn", key]:
                self._send_json(200, server.spawned.add(key, self._admitted(self._checked(body, takes_json=True))))
            case "GET", ["calls", handle]:
                outcome = server.spawned.wait(handle)
                self._send_json(200, outcome and self._signed(outcome))
            case "GET", ["calls", handle, "done"]:
                self._send_json(200, server.spawned.request("done", handle))
            case "DELETE", ["calls", handle]:
                self._send_json(200, server.spawned.request("cancel", handle))
            case _:
                raise Refusal(404, "there is no such route")

    def _has_token(self) -> bool:
        return bool(self.server.token) and is_same_secret(self.headers.get("Authorization"), f"Bearer {self.server.token}")

    def _checked(self, body: Any, takes_json: bool = False) -> dict[str, Any]:
        """Returns the call in a body. Loading a pickle runs code, so it needs the owner's signature or the app's token."""
        if not isinstance(body, dict):
            raise Refusal(400, 'the body must be an object with "function" and "arguments"')
        if takes_json and "pickle" not in body:
            if not self.server.paths and not self._has_token():
                raise Refusal(401, "a call needs the owner's login; for other callers, deploy the function with token_secret or listen")
            return {"function": body.get("function"), "arguments": body.get("arguments")}
        call = {name: str(body.get(name, "")) for name in ("function", "main", "pickle")}
        is_allowed = self._has_token() or is_same_secret(body.get("signature"), sign(self.server.key, "call", host.this.app, *call.values()))
        if not is_allowed or not call["pickle"]:
            raise Refusal(403, "this needs a pickle, which is accepted only with the owner's login or the app's token")
        return call

    def _admitted(self, call: dict[str, Any]) -> dict[str, Any]:
        """Returns the call, unless it must go to a new replica, which has the latest volumes."""
        if self.server.is_retiring or (self.server.is_expired and not self.server.calls.workers.has_had_work):
            self.server.retire()
            raise Refusal(429, "the replica is ending; repeat the call")
        return call

    def _signed(self, outcome: dict[str, Any]) -> dict[str, Any]:
        return outcome | {"signature": sign(self.server.key, "outcome", outcome["pickle"])} if "pickle" in outcome else outcome

    def _use_state(self, kind: str, place: list[Any], *request: Any) -> dict[str, Any]:
        """Returns the outcome of a script's request for a queue or dictionary. It does not wait for the function's calls."""
        try:
            return self.server.calls.pickled(kind, app_state.request_here(kind, [app_state.location(), *place], *request), None)
        except (Error, ValueError) as error:
            return self.server.calls.pickled(kind, None, error)

    @staticmethod
    def _writes_since(began: float) -> dict[str, Any]:
        """Unlike a spawned call's, these files are only with this daemon so far."""
        return describe_writes(began) | ({"writes": host.daemon_identity()} if host.this.written_volumes else {})

    def _run_firing(self, call: dict[str, Any], fired_ms: int) -> None:
        """Runs the call of a schedule's job, which takes its output."""
        server, definition = self.server, self.server.definition
        if definition.needs.latest_volumes and not definition.serving.min_replicas and 1000 * host.this.loaded_at < fired_ms:
            server.retire()
        self._admitted(call)
        if server.output is not None:
            server.output.take()  # that of earlier calls
        encode = functools.partial(server.calls.fired, definition.name)
        self._run_call(lambda: dataclasses.replace(server.calls.prepare(call), encode=encode), True, "commit")

    def _run_stream(self, call: dict[str, Any], sends_output: bool) -> None:
        calls, began = self.server.calls, time.monotonic()

        def encode_item(item: Any) -> bytes:
            outcome = {"status": 200, "pickle": dump_pickle(item, "an item")} | self._writes_since(began)
            return json.dumps([0, self._signed(outcome)]).encode() + b"\n"

        self._run_call(lambda: dataclasses.replace(calls.prepare(call), encode_item=encode_item), sends_output)

    def _run_call(self, prepare: Callable[[], Work], sends_output: bool, then: str = "") -> None:
        """The replica's output and a generator's items precede the outcome, as lines of JSON. `then` is "commit", "flush" or other."""
        calls, began = self.server.calls, time.monotonic()
        output = self.server.output if sends_output else None

        def poll(work: Work, items: list[bytes]) -> None:
            if self._has_left():
                raise ConnectionAbortedError
            # The gateway may have a free replica by now. Waiting here first lets the call count as load.
            is_late = time.monotonic() - work.arrived > _HOLD_S + work.handler.max_wait
            if is_late and not work.is_repeat and self.server.definition.serving.replicas > 1 and calls.workers.withdraw(work):
                raise Refusal(429, "the replica is busy; repeat the call")
            if data := b"".join([output.take() if output is not None and work.is_started else b"", *items]):
                self._send_lines(data)

        work = calls.run(prepare, poll)
        if self._is_streaming and work.outcome is None:
            raise ConnectionAbortedError
        if then in ("commit", "flush") and work.outcome is not None:
            calls.commit(work, only_flushes=then == "flush")
        outcome = self._signed(check_ended(work))
        if "pickle" in outcome:
            outcome |= stored_calls.hand_over() | self._writes_since(began)
        text = output.take() if output is not None and not self._has_left() else b""
        if self._is_streaming or text:
            self._send_lines(text + json.dumps(outcome).encode() + b"\n", True)
        else:
            self._send_json(200, outcome)


class Server(socketserver.ThreadingTCPServer):
    """Has a thread for each connection, whose number the gateways bound."""

    allow_reuse_address = daemon_threads = True
    request_queue_size = 4096

    def __init__(self, definition: Definition, calls: Calls, spawned: SpawnedCalls, output: Output | None) -> None:
        super().__init__(("127.0.0.1", int(os.environ["PORT"])), _Connection)
        self.definition, self.calls, self.spawned, self.output = definition, calls, spawned, output
        self.paths = {name: definition.web_path(name) for name in calls.handlers if definition.serving.listen is not None}
        self.key, self.token = os.environ[KEY_SECRET], token_in()
        self.is_expired = self.is_retiring = False
        self._alarm, self._ring = os.pipe()
        self._open: set[Any] = set()
        self.unanswered: dict[Any, tuple[str, str, Any, bytes]] = {}  # by connection, a request that another server has read

    def passes_on(self, connection: socket.socket) -> bool:
        """Returns whether another server has taken the connection, before its next request."""
        return False

    def has_connections(self) -> bool:
        return bool(self._open)

    def retire(self) -> None:
        """Ends the replica once its requests and spawned calls have ended. Gateways keep new requests for its successor."""
        if not self.is_retiring:
            self.is_retiring = True
            os.write(self._ring, b"!")

    def serve(self) -> None:
        poller = select.poll()
        for each in (self.fileno(), self._alarm):
            poller.register(each, select.POLLIN)
        while self._alarm not in dict(poller.poll()):
            self.handle_request()
        self._stop_listening()
        give_up = time.monotonic() + _DRAIN_S
        while (self._has_spawned_calls() or self.has_connections()) and time.monotonic() < give_up:
            time.sleep(_POLL_S)
        self.calls.workers.stop()

    def _stop_listening(self) -> None:
        """Closing would reset the connections in the backlog, and lose their calls. So it first lets no more in, and accepts those."""
        program = array.array("B", b"".join(struct.pack("HBBI", *each) for each in _DROP_SYN))
        with contextlib.suppress(OSError):
            self.socket.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, struct.pack("HP", len(_DROP_SYN), program.buffer_info()[0]))
        time.sleep(0.01)  # for handshakes that have begun
        while is_readable(self.socket):
            self.handle_request()
        self.socket.shutdown(socket.SHUT_RDWR)  # unlike `close`, it also applies to the copies in forked children

    def _has_spawned_calls(self) -> bool:
        try:
            self.spawned.request("drain")
        except Refusal as refusal:
            return refusal.status == 423
        return False

    def process_request(self, request: Any, client_address: Any) -> None:
        self._open.add(request)
        super().process_request(request, client_address)

    def shutdown_request(self, request: Any) -> None:
        super().shutdown_request(request)
        self._open.discard(request)
