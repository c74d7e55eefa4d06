"""Turns a replica's requests into work, and its results into outcomes."""

import dataclasses
import functools
import json
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from .._control_errors import CommitError
from .._exceptions import Error, TimedOutError
from . import host
from .conversion import check_decimals, convert
from .loading import describe
from .options import Policy
from .public_errors import Unfit, http_status_of, public_text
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


class Calls:
    """The functions of one replica, by name."""

    def __init__(self, handlers: Sequence[Handler], workers: Workers, policy: Policy) -> None:
        self.handlers = {each.name: each for each in handlers}
        self._workers, self._policy, self._folder = workers, policy, host.this.folder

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
            return self.prepare_json(handler, call["arguments"], {}, convert, 422, call.get("text", b""))
        work = Work(handler, (), {}, functools.partial(self._pickled, handler.name), self._policy)
        try:
            args, kwargs, *more = load_pickle(call["pickle"], call["main"])
            overrides, parameters = more or ({}, None)
            work.args, work.kwargs = handler.parameters.bind(args, kwargs, None)
            if overrides:
                work.policy = dataclasses.replace(self._policy, **overrides)
            if "retry_on" in overrides:
                work.policy.check_retries()
            if self._workers.instances is not None:
                work.instance = self._workers.instances.choose(*(parameters or ((), {})))
            elif parameters is not None:
                raise TypeError(f"bind gives the parameters of a class, and {handler.name} is a function")
        except Exception as error:  # noqa: BLE001
            work.outcome = work.encode(None, error)
            work.end()
        return work

    def prepare_json(
        self,
        handler: Handler,
        args: Sequence[Any],
        kwargs: Mapping[str, Any],
        read: Callable[[Any, Any, str], Any],
        status: int,
        text: bytes,
    ) -> Work:
        """Raises Refusal with `status` if the arguments do not fit. `text` is the JSON that they came from, or empty."""
        try:
            bound = handler.parameters.bind(args, kwargs, read)
            check_decimals(bound, text)
        except Exception as error:  # noqa: BLE001
            if not isinstance(error, Unfit) or error.__cause__ is not None:
                self._log(handler.name, error)
            is_unfit = isinstance(error, TypeError | ValueError | RecursionError)
            raise Refusal(
                status if is_unfit else 500, f"{handler.name}: {public_text(error) if is_unfit else 'see `peerd app logs`'}"
            ) from None
        return Work(handler, *bound, functools.partial(self._plain, handler.name), self._policy)

    def run(self, prepare: Callable[[], Work], poll: Callable[[Work, bool], None], send: Callable[[list[Any]], None] | None = None) -> Work:
        """Returns the last attempt of a call once that has ended.

        Args:
            prepare: Makes each attempt, because the function may change its arguments.
            poll: Is called while it waits, with whether this is the first attempt. An exception cancels the call.
            send: Gets what arrives in the channel of an attempt. Such a call is not repeated.
        """
        last, attempt, is_alone = None, 0, False
        while True:
            work = prepare()
            work.is_alone, is_first = is_alone, attempt == 0 and not is_alone
            if work.ended.is_set():
                break
            self._workers.add(work)
            try:
                while work.items is not None and send is not None and (some := work.items.take(_POLL_S)) is not None:
                    send(some) if some else poll(work, is_first)
                while not work.ended.wait(_POLL_S):
                    poll(work, is_first)
            except BaseException:
                self._workers.cancel(work)
                raise
            if last is not None and work.is_refused and not self._workers.is_stopping:
                return last  # the next replica would begin to count anew, and a call that spoils each would never end
            if is_alone := work.has_failed_in_batch:
                continue
            if not work.may_repeat or attempt >= work.policy.retries or (work.items is not None and work.items.has_had_items):
                break
            last, due = work, time.monotonic() + work.policy.delay_after(attempt)
            while (left := due - time.monotonic()) > 0:
                time.sleep(min(left, _POLL_S))
                poll(work, False)
            attempt += 1
        return work

    def commit(self, work: Work, only_flushes: bool = False) -> None:
        """Makes its outcome a failure unless the volumes get its files, or with `only_flushes`, the folders of the volumes."""
        try:
            host.flush_for_outcome() if only_flushes else host.commit_for_outcome()
        except CommitError as error:
            if work.outcome is not None and work.outcome["status"] == 200:
                work.outcome = work.encode(None, error)

    def _log(self, name: str, error: BaseException) -> None:
        print(f"{name} failed:\n{describe(error, self._folder)}", file=sys.stderr, flush=True)

    def _pickled(self, name: str, value: Any, error: BaseException | None) -> Outcome:
        if error is None:
            try:
                return outcome_of(200, None, pickle=dump_pickle(value, "a result"))
            except Exception as failure:  # noqa: BLE001
                error = failure
        text = describe(error, self._folder)[-100_000:]
        host.log(f"{name} failed:\n{text}")
        if not isinstance(error, Exception):  # it would end the caller, perhaps with the exit code 0
            error = Error(
                f"{name} has called sys.exit({error.code!r})" if isinstance(error, SystemExit) else f"{name} has raised {error!r}"
            )
        return outcome_of(500, text.rpartition("\n")[2], pickle=dump_exception(error), traceback=text)

    def _plain(self, name: str, value: Any, error: BaseException | None) -> Outcome:
        """As in C++, the text of an unexpected exception goes only to the log."""
        if error is None:
            try:
                if len(text := dump_json(value)) > MAX_BYTES:
                    raise ValueError("a result must not exceed 64 MiB; pass large data through a volume")
                return outcome_of(200, json.loads(text))
            except Exception as failure:  # noqa: BLE001
                self._log(name, failure)
        else:
            self._log(name, error)
        if isinstance(error, ValueError):
            return outcome_of(400, public_text(error))
        if isinstance(error, TimedOutError):
            return outcome_of(504, f"{name} has timed out")
        if (status := http_status_of(error)) and status >= 400:
            return outcome_of(status, str(vars(error)["detail"]))
        return outcome_of(500, f"{name} failed; see `peerd app logs`")
