"""Runs the spawned calls that covey::app, in the sidecar, has claimed for this replica.

A call with JSON is stored as in C++. One with a pickle is stored as a call of "NAME:pickle", whose result is Python's whole outcome.
"""

import json
import os
import sys
import threading
import time
from typing import Any

from .._exceptions import Error
from .._running import Interrupted
from . import stored_calls
from .calls import Calls, Refusal, outcome_of
from .commits import describe_writes
from .output import Output
from .sidecar import sidecar, values_of

_PICKLE = "pickle"
_MAX_OUTPUT_BYTES = 1 << 20


def _exact(value: Any) -> str:
    """C++ would round a larger integer."""

    def check(digits: str) -> None:
        if not -(1 << 63) <= int(digits) < 1 << 64:
            raise Refusal(400, "the integers in the JSON of a spawned call must fit into 64 bits")

    json.loads(text := json.dumps(value), parse_int=check)
    return text


class SpawnedCalls:
    """Runs up to `slots` calls at a time. Its methods raise Refusal. Thread-safe."""

    def __init__(self, calls: Calls, slots: int, output: Output | None) -> None:
        self._calls, self._output, self._sidecar = calls, output, sidecar()
        functions = dict.fromkeys(calls.handlers, "") | {f"{name}:{_PICKLE}": _PICKLE for name in calls.handlers}
        self._running = self._sidecar.start("calls.run", slots, json.dumps(functions))
        values_of(self._running.next())
        self._dropped: dict[bytes, threading.Event] = {}
        self._thread = threading.Thread(target=self._keep_answering, daemon=True)
        self._thread.start()

    def request(self, verb: str, *arguments: str) -> Any:
        try:
            return json.loads(self._sidecar.request(f"calls.{verb}", self._running.id, *arguments)[0])
        except Error as error:
            raise Refusal(int(error.code) if error.code.isdigit() else 503, str(error)) from None

    def add(self, key: str, call: dict[str, Any]) -> Any:
        """Returns the call's handle. The caller must have checked who has sent a pickle."""
        name = self._calls.find(call["function"]).name
        if "pickle" in call:
            return self.request("spawn", key, f"{name}:{_PICKLE}", json.dumps([call["main"], call["pickle"]]))
        self._calls.prepare(call)
        return self.request("spawn", key, name, _exact(call["arguments"]))

    def wait(self, handle: str) -> Any:
        """Returns None if the call does not end within about a second."""
        if (stored := self.request("wait", handle)) is None:
            return None
        return json.loads(stored["value"]) if stored["result_type"] == _PICKLE else stored | {"language": "python"}

    def stop(self) -> None:
        """Gives back the calls that are running."""
        self._sidecar.send(self._running.id, "cancel")
        self._thread.join()

    def _keep_answering(self) -> None:
        while (message := self._running.messages.get())[0] in (b"ask", b"drop"):
            if message[0] == b"ask":
                self._dropped[message[1]] = threading.Event()
                threading.Thread(target=self._answer, args=message[1:], daemon=True).start()
            elif dropped := self._dropped.get(message[1]):
                dropped.set()
        if not self._calls.workers.is_stopping:
            print(f"covey: the replica ends, because {message[-1].decode(errors='replace')}", file=sys.stderr, flush=True)
            os._exit(1)

    def _answer(self, number: bytes, function: bytes, arguments: bytes) -> None:
        name, _, is_pickled = function.decode().partition(":")
        try:
            given = json.loads(arguments)
            call = {"main": given[0], "pickle": given[1]} if is_pickled else {"arguments": given}
            if (outcome := self._run({"function": name, **call}, self._dropped[number])) is None:
                return
            if is_pickled:
                outcome = outcome_of(200, json.dumps(outcome))
            text = _exact(outcome["value"]) if outcome["status"] == 200 else outcome["value"].encode(errors="replace")
            self._sidecar.send(number, "answer", outcome["status"], text)
        except Refusal as refusal:
            self._sidecar.send(number, "answer", refusal.status, str(refusal).encode(errors="replace"))
        finally:
            del self._dropped[number]

    def _run(self, call: dict[str, Any], dropped: threading.Event) -> dict[str, Any] | None:
        """Returns None if the call was cancelled, or the replica is stopping."""

        def poll(*_: object) -> None:
            if dropped.is_set():
                raise Interrupted

        began = time.monotonic()
        try:
            work = self._calls.run(lambda: self._calls.prepare(call), poll)
        except Interrupted:
            return None
        if work.outcome is None:
            return None
        self._calls.commit(work)
        if "pickle" not in call:
            return work.outcome
        outcome = work.outcome | stored_calls.hand_over() | describe_writes(began)
        printed = self._output.take() if self._output is not None else b""
        if len(printed) > _MAX_OUTPUT_BYTES:
            return outcome | {"warnings": ["the output of a spawned call is left out, because there is too much; see `peerd app logs`"]}
        return outcome | {"output": printed.decode()}
