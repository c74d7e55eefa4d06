"""Turns a replica's requests into work, and its results into outcomes."""

import functools
import json
import os
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from .loading import describe
from .values import MAX_BYTES, convert, dump_exception, dump_json, dump_pickle, load_pickle
from .workers import Handler, Work


class Refusal(Exception):
    """A request that gets this status instead of an outcome."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status


def outcome_of(status: int, value: Any, **more: str) -> dict[str, Any]:
    """Python has no C++ types, so `result_type` is empty."""
    return {"status": status, "value": value, "result_type": "", "language": "python", **more}


class Calls:
    """The functions of one replica, by name."""

    def __init__(self, handlers: Sequence[Handler]) -> None:
        self.handlers = {each.name: each for each in handlers}
        self._folder = os.getcwd()

    def find(self, name: object) -> Handler:
        """A method's name may have that of its class before it."""
        handler = self.handlers.get(str(name).rpartition(".")[2])
        if handler is None:
            raise Refusal(404, f"there is no function {name!r:.200}; the app has: {' '.join(self.handlers)}")
        return handler

    def prepare(self, call: Mapping[str, Any]) -> Work:
        """Raises Refusal. The caller must have checked who has sent a pickle."""
        handler = self.find(call.get("function"))
        if "pickle" not in call:
            if not isinstance(call.get("arguments"), list):
                raise Refusal(400, '"arguments" must be a list')
            return self.prepare_json(handler, call["arguments"], {}, convert, 422)
        work = Work(handler, (), {}, self._pickled)
        try:
            args, kwargs = load_pickle(call["pickle"], call["main"])
            work.args, work.kwargs = handler.parameters.bind(args, kwargs, None)
        except Exception as error:  # noqa: BLE001
            work.outcome = self._pickled(None, error)
            work.ended.set()
        return work

    def prepare_json(
        self, handler: Handler, args: Sequence[Any], kwargs: Mapping[str, Any], read: Callable[[Any, Any, str], Any], status: int
    ) -> Work:
        """Raises Refusal with `status` if the arguments do not fit."""
        try:
            bound = handler.parameters.bind(args, kwargs, read)
        except (TypeError, ValueError, RecursionError) as error:
            raise Refusal(status, f"{handler.name}: {error}") from None
        return Work(handler, *bound, functools.partial(self._plain, handler.name))

    def _pickled(self, value: Any, error: BaseException | None) -> dict[str, Any]:
        if error is None:
            try:
                return outcome_of(200, None, pickle=dump_pickle(value, "a result"))
            except Exception as failure:  # noqa: BLE001
                error = failure
        text = describe(error, self._folder)[-100_000:]
        return outcome_of(500, text.rpartition("\n")[2], pickle=dump_exception(error), traceback=text)

    def _plain(self, name: str, value: Any, error: BaseException | None) -> dict[str, Any]:
        """As in C++, the text of an unexpected exception goes only to the log."""
        if isinstance(error, ValueError):
            return outcome_of(400, str(error))
        if error is None:
            try:
                if len(text := dump_json(value)) > MAX_BYTES:
                    raise ValueError("a result must not exceed 64 MiB; pass large data through a volume")
                return outcome_of(200, json.loads(text))
            except Exception as failure:  # noqa: BLE001
                error = failure
        print(f"{name} failed:\n{describe(error, self._folder)}", file=sys.stderr, flush=True)
        return outcome_of(500, f"{name} failed; see `peerd app logs`")
