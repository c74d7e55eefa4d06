"""The typed client of a cluster's jobs, apps, schedules, volumes and secrets. It needs only the standard library."""

import contextlib
import copy
import json
import os
import sys
import tempfile
from collections.abc import Generator, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Literal, NamedTuple, TypedDict

from ._control_errors import Failure, error_for
from ._control_session import Session, give_back, take_session

# A command's options by their long names. A list repeats one, and None and False leave it out.
Options = dict[str, str | float | bool | list[str] | None]


class Program(NamedTuple):
    """A job, schedule or app."""

    options: Options
    command: list[str]


class Loss(NamedTuple):
    """Only that of an app has an `id` and an age."""

    kind: Literal["failed_commit", "unconfirmed"]
    cause: str
    id: str = ""
    age_s: float = 0


class JobState(NamedTuple):
    state: str
    exit_code: int | None
    reason: str


class Commit(NamedTuple):
    versions: dict[str, int]
    losses: list[Loss]


class Event(NamedTuple):
    kind: Literal["job", "app"]
    name: str
    state: str
    reason: str


class AppOutcome(TypedDict, total=False):
    state: Literal["unchanged", "deployed", "rolled_back", "removed"]
    error: Failure  # if it is "deployed", that of undoing it


class NotDeployed(Exception):
    """One app of several has failed. The outcomes are in their order."""

    def __init__(self, outcomes: list[AppOutcome]) -> None:
        super().__init__(outcomes)
        self.outcomes = outcomes


def warn(text: str) -> None:
    print(f"covey: warning: {text}\n", end="", file=sys.stderr, flush=True)  # one write, because processes share the stream


def _losses_in(listed: Sequence[Any]) -> list[Loss]:
    return [Loss(**each) for each in listed]


def _result_of(message: Any) -> Any:
    if "details" in message:
        raise NotDeployed(message["details"])
    if "error" in message:
        raise error_for(**message["error"])
    return message["result"]


class Client:
    """Its methods raise the class for a failure's code. Thread-safe: requests that overlap get a process each.

    Args:
        program: The name or path of peerd.
        locks: Descriptors that its process keeps open.
    """

    def __init__(self, program: str = "peerd", locks: Sequence[int] = ()) -> None:
        self._program, self._locks = program, locks
        self._session: Session | None = None

    def variables(self) -> Mapping[str, str]:
        """They choose the cluster, as for a command."""
        return os.environ

    def _take_session(self) -> Session:
        return take_session(self._program, self.variables(), self._locks)

    @contextlib.contextmanager
    def scope(self) -> Iterator["Client"]:
        """Yields a client for one thread, whose temporary apps and forwarded ports end with the block, or with this process."""
        scoped = copy.copy(self)
        with contextlib.closing(self._take_session()) as scoped._session:
            yield scoped

    def _ask(self, op: str, shows_notes: bool = False, **fields: Any) -> Any:
        session = self._session if self._session is not None and self._session.is_usable() else self._take_session()
        try:
            session.shows_notes = shows_notes
            session.send({"op": op, **fields})
            message = session.receive()
        except BaseException:
            session.close()
            raise
        if session is not self._session:
            give_back(session)
        return _result_of(message)

    def events(self, *, job: str | None = None, app: str | None = None, timeout: float | None = None) -> Generator[Event, None, None]:
        """Yields the state of that job or app, or of all, and then each change. Raises TimedOutError."""
        with contextlib.closing(self._take_session()) as session:
            session.send({"op": "events", "job": job, "app": app, "timeout": timeout})
            while "event" in (message := session.receive()):
                yield Event(message["event"], message["name"], message["state"], message["reason"])
        _result_of(message)

    def check(self, op: Literal["job.submit", "schedule.add"], program: Program) -> None:
        """Raises what the request would, and changes nothing."""
        self._ask(op, **program._asdict(), dry_run=True)

    def submit(self, job: Program) -> str:
        return str(self._ask("job.submit", True, **job._asdict())["job"])

    def wait_for_job(self, id: str, state: Literal["queued", "running", "ended"] = "ended", timeout: float | None = None) -> JobState:
        """Returns once it has reached or passed that state. Raises TimedOutError."""
        job = self._ask("job.wait", name=id, state=state, timeout=None if timeout is None else min(float(timeout), 1e9))
        return JobState(job["state"], job["exit_code"], job["reason"])

    def job_log(self, id: str) -> str:
        return str(self._ask("job.logs", True, name=id))

    def stop_job(self, id: str) -> None:
        self._ask("job.stop", name=id)

    def commit(
        self,
        op: Literal["job.commit", "job.reload", "app.commit", "app.update", "app.refresh", "app.reload"],
        name: str,
        max_age: float | None = None,
    ) -> Commit:
        """Returns when its volumes have what it has written. `max_age`: an app's losses of so many earlier seconds are included."""
        done = self._ask(op, name=name, max_age=max_age)
        return Commit(done["versions"], _losses_in(done["losses"]))

    def deploy(
        self, apps: Sequence[Program], *, interpreter: str | None = None, dry_run: bool = False, temporary: bool = False
    ) -> list[dict[str, Any]]:
        """Deploys all, and returns what `peerd deploy --json` prints of each, or raises NotDeployed. Their images need `interpreter`."""
        listed = [each._asdict() | {"interpreter": interpreter} for each in apps]
        return list(self._ask("app.deploy", True, apps=listed, dry_run=dry_run, temporary=temporary))

    def apps(self) -> set[str]:
        return {each["name"] for each in self._ask("app.list")}

    def functions(self) -> dict[str, set[int]]:
        """Returns the process ids of the replicas of each app that is a Python function."""
        own = [each for each in self._ask("app.list") if os.path.basename(each["program"]) == "covey-sidecar"]
        return {app["name"]: {each["pid"] for each in app["replicas"] if each["pid"] and each["state"] != "ended"} for app in own}

    def wait_for_app(self, name: str, state: str, timeout: float | None = None) -> None:
        """The state is one of `peerd app list`, or "absent". Raises TimedOutError."""
        self._ask("app.wait", name=name, state=state, timeout=timeout)

    def app_log(self, name: str) -> str:
        return str(self._ask("app.logs", name=name))

    def remove_apps(self, names: Sequence[str], max_age: float = 0) -> list[list[Loss]]:
        """Returns the losses of each, after its last commits."""
        return [_losses_in(each) for each in self._ask("app.remove", True, names=list(names), max_age=max_age)]

    def ask_about_function(self, name: str, request: Mapping[str, str], asks_all: bool = False) -> list[Any]:
        """Returns the first answer of a daemon, or all. tools/python/README.md lists the requests."""
        return list(self._ask("function.ask", name=name, request=json.dumps(request), all=asks_all))

    def forward(self, app: str) -> str:
        """Returns an address on this machine that leads to the app. Use it in a scope."""
        return str(self._ask("app.forward", name=app))

    def add_schedule(self, schedule: Program) -> None:
        self._ask("schedule.add", **schedule._asdict())

    def schedules(self) -> set[str]:
        return {each["name"] for each in self._ask("schedule.list")}

    def remove_schedule(self, name: str) -> None:
        self._ask("schedule.remove", name=name)

    def set_secret(self, name: str, value: bytes) -> None:
        self._ask("secret.set", name=name, value=value)

    def secrets(self) -> set[str]:
        return set(self._ask("secret.list"))

    def remove_secret(self, name: str) -> None:
        self._ask("secret.remove", name=name)

    def functions_key(self) -> str:
        """Returns the key with which the owner's programs sign pickles. A daemon makes it if there is none."""
        return str(self._ask("secret.functions_key"))

    def volumes(self) -> set[str]:
        return {each["volume"] for each in self._ask("volume.list")}

    def files(self, volume: str, path: str = "") -> list[str]:
        return [each["path"] for each in self._ask("volume.files", name=volume, path=path)]

    def put_files(self, volume: str, source: str, path: str = "") -> None:
        self._ask("volume.put", shows_notes=True, name=volume, path=path, local=source)

    def get_files(self, volume: str, path: str, target: str, force: bool = False) -> None:
        self._ask("volume.get", shows_notes=True, name=volume, path=path, local=target, force=force)

    def read_file(self, volume: str, path: str) -> bytes:
        with tempfile.TemporaryDirectory(prefix="covey-") as folder:
            self._ask("volume.read", shows_notes=True, name=volume, path=path, local=f"{folder}/file")
            return Path(folder, "file").read_bytes()

    def remove_files(self, volume: str, path: str | None) -> None:
        """Without a path, it deletes the volume."""
        self._ask("volume.remove", shows_notes=True, name=volume, path=path)
