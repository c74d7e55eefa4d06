"""Claims and runs an app's spawned calls on one replica, by the rules and with the default limits of include/covey/app/impl/runner.hpp."""

import contextlib
import os
import random
import re
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from .._exceptions import Error
from .calls import Calls, Refusal, outcome_of
from .function import CANCELLED
from .records import DamagedRecord, Records
from .routes import route_to
from .workers import Work, Workers

_LEASE_S = 15
_MAX_ATTEMPTS = 4
_MAX_PENDING = 100_000
_RETENTION_S = 7 * 24 * 3600
_UNFIT_S = 20 * _LEASE_S  # how long a call waits for a replica of the build that has accepted it
_DRAIN_S = 10


def open_records(app: str) -> Records | None:
    """Returns None unless the cluster's storage is a directory that outlives this machine."""
    storage = os.environ.get("COVEY_JOB_STORAGE", "")
    return Records(Path(storage, "apps", app, "calls")) if storage.startswith("/") and not storage.startswith("/dev/null/") else None


def _in_background(work: Callable[..., None], *args: Any) -> None:
    threading.Thread(target=work, args=args, daemon=True).start()


class Runner:
    """Runs up to `slots` calls at a time. Thread-safe."""

    def __init__(self, app: str, records: Records, calls: Calls, workers: Workers, slots: int) -> None:
        self._app, self._records, self._calls, self._workers, self._slots = app, records, calls, workers, slots
        self._running: dict[str, int] = {}  # the attempt of each key
        self._unfit_since: dict[str, float] = {}
        self._claiming = threading.Lock()
        self._added, self._ended = threading.Event(), threading.Event()
        self._pending, self._has_backlog = 0, False
        self._drains_until = self._quiet_until = 0.0

    def start(self) -> None:
        for each in (self._keep_starting, self._keep_backlog_awake, self._keep_removing_expired):
            _in_background(each)

    def add(self, key: str, call: dict[str, Any]) -> str:
        """Returns the call's handle."""
        if not re.fullmatch("[0-9a-f]{32}", key):
            raise Refusal(400, "the key must have 32 lower-case hexadecimal digits")
        if self._pending >= _MAX_PENDING and not self._records.contains(key):
            raise Refusal(507, "too many unfinished calls; retry later")
        handle = self._records.identity() + key
        self._records.add(key, call)
        self._pending += 1
        self._added.set()
        return handle

    def _key_of(self, handle: str) -> str:
        if not re.fullmatch("[0-9a-f]{40}", handle):
            raise Refusal(400, "this is not the handle of a spawned call")
        if not handle.startswith(self._records.identity()):
            raise Refusal(501, "this call is in other storage than this replica's; give all daemons one shared `--storage`")
        if not self._records.contains(handle[8:]):
            raise Refusal(410, "there is no such call, or its result has expired")
        return handle[8:]

    def is_done(self, handle: str) -> bool:
        return self._records.has_ended(self._key_of(handle))

    def wait(self, handle: str) -> dict[str, Any] | None:
        """Returns None if the call does not end within about a second."""
        key = self._key_of(handle)
        for pause in (0.01, 0.02, 0.04, 0.08, 0.16, 0.32, 0.37):
            if self._records.has_ended(key):
                break
            time.sleep(pause)
        return self._records.outcome(key)

    def cancel(self, handle: str) -> None:
        if not self.is_done(handle):
            self._records.finish(handle[8:], outcome_of(CANCELLED, "the call was cancelled"))

    def drain(self) -> bool:
        """Starts no call for some seconds, because the app is about to lose this replica. Returns True if none is running."""
        with self._claiming:
            self._drains_until = time.monotonic() + _DRAIN_S
            return not self._running

    def stop(self) -> None:
        """Gives back the calls that are running."""
        with self._claiming, self._logged("give back the spawned calls"):
            self._drains_until = float("inf")
            for key, attempt in list(self._running.items()):
                self._records.release(key, attempt)

    @contextlib.contextmanager
    def _logged(self, action: str) -> Iterator[None]:
        """Logs a failure, which a later round repairs."""
        try:
            yield
        except (OSError, DamagedRecord, Error) as error:
            if time.monotonic() >= self._quiet_until:
                self._quiet_until = time.monotonic() + 10
                print(f"covey: warning: cannot {action}: {error}", file=sys.stderr, flush=True)

    def _hold(self, is_load: bool) -> None:
        """Daemons scale an app by its open requests, so a running call keeps one open, and so does the backlog of a full replica."""
        with self._logged("keep the app awake"):
            route_to(self._app).request("GET", f"/hold?load={'true' if is_load else 'false'}")

    def _keep_awake(self, work: Work) -> None:
        while not work.ended.wait(0.1):
            self._hold(True)

    def _keep_backlog_awake(self) -> None:
        while True:
            is_full = self._has_backlog and len(self._running) >= self._slots
            if self._has_backlog:
                self._hold(is_full)
            time.sleep(0.1 if is_full else 0.5)

    def _keep_removing_expired(self) -> None:
        while True:
            with self._logged("remove expired results"):
                self._records.remove_expired(_RETENTION_S)
            time.sleep(3600)

    def _keep_starting(self) -> None:
        while True:
            self._added.clear()
            with self._logged("list the spawned calls"):
                self._start_round()
            self._added.wait(1)

    def _start_round(self) -> None:
        """Visits every pending call before any later one, so that none starves. Replicas take them in different orders."""
        keys = self._records.pending()
        self._pending = len(keys)
        self._unfit_since = {key: self._unfit_since[key] for key in keys if key in self._unfit_since}
        waiting = [key for key in keys if key not in self._running]
        self._has_backlog = bool(waiting)
        random.shuffle(waiting)
        for key in waiting:
            self._wait_for_fewer_than(self._slots)
            with self._logged("start a spawned call"):
                try:
                    self._try_start(key)
                except DamagedRecord:
                    self._records.finish(key, outcome_of(500, "the stored call is damaged; spawn it again"))
                except Refusal as refusal:
                    if refusal.status == 502 or time.monotonic() - self._unfit_since.setdefault(key, time.monotonic()) > _UNFIT_S:
                        self._records.finish(key, outcome_of(refusal.status, str(refusal)))
        self._has_backlog = any(key not in self._running and not self._records.has_ended(key) for key in waiting)

    def _wait_for_fewer_than(self, count: int) -> None:
        while len(self._running) >= count:
            self._ended.wait(1)
            self._ended.clear()

    def _try_start(self, key: str) -> None:
        attempt = self._records.next_attempt(key, _LEASE_S)
        if attempt > _MAX_ATTEMPTS:
            raise Refusal(502, "the call was lost with its replica in every attempt; see `peerd app logs`")
        if attempt == 0 or (call := self._records.call(key)) is None:
            return
        work = self._calls.prepare(call)
        is_alone = attempt == _MAX_ATTEMPTS  # a call that crashes its process must not use up the attempts of others
        if is_alone:
            self._wait_for_fewer_than(1)
        with self._claiming:
            if time.monotonic() < self._drains_until or not self._records.claim(key, attempt):
                return
            self._running[key] = attempt
        _in_background(self._run, key, attempt, work)
        if is_alone:
            self._wait_for_fewer_than(1)

    def _run(self, key: str, attempt: int, work: Work) -> None:
        """A call that gets no outcome here runs again when its lease ends."""
        with self._logged("run a spawned call"):
            if not self._records.has_ended(key) and not work.ended.is_set():
                self._workers.add(work)
                _in_background(self._keep_awake, work)
                self._keep_lease(key, attempt, work)
            if self._records.has_ended(key):
                self._records.remove_pending(key)
            elif work.outcome is not None:
                self._records.finish(key, work.outcome)
        if work.outcome is not None or not self._workers.is_stopping:  # otherwise `stop` gives it back
            del self._running[key]
        self._ended.set()

    def _keep_lease(self, key: str, attempt: int, work: Work) -> None:
        renewed = time.monotonic()
        while not work.ended.wait(1) and not self._workers.is_stopping:
            with self._logged("renew the lease of a spawned call"):
                if self._records.has_ended(key):
                    if not work.is_cancelled:
                        self._workers.cancel(work)
                elif time.monotonic() - renewed >= _LEASE_S / 5:
                    renewed = time.monotonic()
                    self._records.claim(key, attempt, renews=True)
