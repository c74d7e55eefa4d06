"""Turns a replica's requests into work, and its results into outcomes."""

import dataclasses
import dis
import functools
import json
import os
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from .._control_errors import CommitError
from .._exceptions import Error, TimedOutError
from . import context, host
from .conversion import Unfit
from .loading import describe
from .options import Policy
from .values import MAX_BYTES, dump_exception, dump_json, dump_pickle, load_pickle
from .work import Handler, Outcome, Work
from .workers import Workers

_POLL_S = 0.05


class Refusal(Exception):
    """A request that gets this status instead of an outcome."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status


def outcome_of(status: int, value: Any, **more: str) -> dict[str, Any]:
    """Python has no C++ types, so `result_type` is empty."""
    return {"status": status, "value": value, "result_type": "", "language": "python", **more}


def check_ended(work: Work) -> Outcome:
    if work.is_refused:
        raise Refusal(429, "the replica is ending; repeat the call")
    if work.outcome is None:  # the replica is stopping
        raise ConnectionAbortedError
    return work.outcome


def _is_deliberate(error: BaseException) -> bool:
    """Returns whether a `raise` in the app's own files has made it. A library's text, or that of `int(secret)`, may hold anything."""
    last = error.__traceback__
    while last is not None and last.tb_next is not None:
        last = last.tb_next
    if last is None or not (file := last.tb_frame.f_code.co_filename).startswith(f"{host.this.folder}/"):
        return False
    is_raise = dis.opname[last.tb_frame.f_code.co_code[last.tb_lasti]] == "RAISE_VARARGS"
    return is_raise and "/site-packages/" not in file and os.path.isfile(file)


class Calls:
    """The functions of one replica, by name."""

    def __init__(self, handlers: Sequence[Handler], workers: Workers, policy: Policy) -> None:
        self.handlers = {each.name: each for each in handlers}
        self.workers, self.policy = workers, policy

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
            try:
                return Work(handler, *handler.types.bind_json(call["arguments"]), functools.partial(self._plain, handler), self.policy)
            except Unfit as error:
                raise Refusal(422, f"{handler.name}: {error}") from None
            except Exception as error:  # noqa: BLE001
                raise Refusal(*self.public_failure(handler.name, error)) from None
        work = Work(handler, (), {}, functools.partial(self.pickled, handler.name), self.policy)
        try:
            args, kwargs, *more = load_pickle(call["pickle"], call["main"])
            overrides, parameters = more or ({}, None)
            bound = handler.signature.bind(*args, **kwargs)
            work.args, work.kwargs, work.context = bound.args, bound.kwargs, getattr(overrides, "context", {})
            context.catch_up(work.context.get("marks", {}))
            if overrides:
                work.policy = dataclasses.replace(self.policy, **overrides)
            if "retry_on" in overrides:
                work.policy.check_retries()
            if self.workers.instances is not None:
                work.instance = self.workers.instances.choose(*(parameters or ((), {})))
            elif parameters is not None:
                raise TypeError(f"bind gives the parameters of a class, and {handler.name} is a function")
        except Exception as error:  # noqa: BLE001
            work.outcome = work.encode(None, error)
            work.end()
        return work

    def run(self, prepare: Callable[[], Work], poll: Callable[[Work, list[bytes]], None]) -> Work:
        """Returns the last attempt of a call once that has ended.

        Args:
            prepare: Makes each attempt, because the function may change its arguments.
            poll: Is called while it waits, with the new items of a stream, after which it is not repeated. An exception cancels the call.
        """
        last, attempt, has_had_items = None, 0, False
        while not (work := prepare()).has_ended:
            work.is_repeat = last is not None
            self.workers.add(work)
            try:
                while (items := work.take(_POLL_S)) is not None:
                    has_had_items |= bool(items)
                    if self.workers.waits_in_vain(work) and self.workers.withdraw(work):
                        work.outcome = work.encode(None, context.waits_for_itself(host.this.app))
                    else:
                        poll(work, items)
            except BaseException:
                self.workers.cancel(work)
                raise
            if last is not None and work.is_refused and not self.workers.is_stopping:
                return last  # the next replica would begin to count anew, and a call that spoils each would never end
            if not work.may_repeat or attempt >= work.policy.retries or has_had_items:
                break
            last, due = work, time.monotonic() + work.policy.delay_after(attempt)
            while time.monotonic() < due or self.workers.is_running(work):
                time.sleep(_POLL_S)
                poll(work, [])
            attempt += 1
        return work

    def commit(self, work: Work, only_flushes: bool = False) -> None:
        """Makes its outcome a failure unless the volumes get its files, or with `only_flushes`, the folders of the volumes."""
        try:
            if host.this.written_volumes:
                host.flush(is_frequent=True) if only_flushes else host.commit_for_outcome()
        except CommitError as error:
            if work.outcome is not None and work.outcome["status"] == 200:
                work.outcome = work.encode(None, error)

    def pickled(self, name: str, value: Any, error: BaseException | None) -> Outcome:
        if error is None:
            return outcome_of(200, None, pickle=dump_pickle(value, "a result"))
        text = describe(error, host.this.folder)[-100_000:]
        host.log(f"{name} failed:\n{text}")
        if not isinstance(error, Exception):  # it would end the caller, perhaps with the exit code 0
            error = Error(
                f"{name} has called sys.exit({error.code!r})" if isinstance(error, SystemExit) else f"{name} has raised {error!r}"
            )
        return outcome_of(500, text.rpartition("\n")[2], pickle=dump_exception(error), traceback=text)

    def fired(self, name: str, _: Any, error: BaseException | None) -> Outcome:
        """A schedule's job takes an exit code, but no result."""
        if isinstance(error, SystemExit) and isinstance(error.code, int | None):
            return self.pickled(name, None, None) | {"exit_code": int(error.code or 0)}
        return self.pickled(name, None, error)

    def _plain(self, handler: Handler, value: Any, error: BaseException | None) -> Outcome:
        if error is not None:
            return outcome_of(*self.public_failure(handler.name, error))
        types = handler.types
        if len(text := dump_json(list(map(types.shape, value)) if types.yields else types.shape(value))) > MAX_BYTES:
            raise ValueError("a result must not exceed 64 MiB; pass large data through a volume")
        return outcome_of(200, json.loads(text))

    def public_failure(self, name: str, error: BaseException) -> tuple[int, str]:
        """Logs it, and returns a status and a text. As in C++, the text of an unexpected exception goes only to the log."""
        print(f"{name} failed:\n{describe(error, host.this.folder)}", file=sys.stderr, flush=True)
        if isinstance(error, ValueError) and _is_deliberate(error):
            return 400, str(error)
        if isinstance(error, getattr(sys.modules.get("starlette.exceptions"), "HTTPException", ())) and vars(error)["status_code"] >= 400:
            return vars(error)["status_code"], str(vars(error)["detail"])
        return (504, f"{name} has timed out") if isinstance(error, TimedOutError) else (500, f"{name} failed; see `peerd app logs`")
