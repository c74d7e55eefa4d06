"""This process's peer and workers: how they start, and how they end."""

import atexit
import collections
import contextlib
import itertools
import os
import sys
import threading
import time
import warnings
import weakref
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import cloudpickle

from . import _channel, _devices, _ending, _native, _proxy, _reports, _settings
from ._code import Publisher
from ._exceptions import CodeMismatchError, Error, ResourceError
from ._new_files import Arrivals
from ._protocol import RETURNED
from ._reports import Reporter

if TYPE_CHECKING:
    import concurrent.futures

    from ._launch import Launcher
    from ._sharing import Arguments

# Pickles are valid only between equal versions of these, of cloudpickle its major one. Peers share work only if it is equal.
VERSION = f"{sys.implementation.cache_tag} covey-{_native.version} cloudpickle-{cloudpickle.__version__.partition('.')[0]}"
Path = str | os.PathLike[str]
Settings = Mapping[str, Any]  # the keyword arguments of `init` that are not None
_NO_WORKER = "none has joined with this process's COVEY_BUILD_TAG; if their output says that covey is missing, send it with the option pip"
_JOIN_TIMEOUT_S = 30


class Session:
    """A peer, with the thread that receives its news. In an interpreter, `native` stands for the worker's peer."""

    def __init__(self, native: _native.Session, launcher: "Launcher | None" = None, expected_peers: int = 0) -> None:
        self.native = native
        self.code = Publisher(native, is_script=not is_interpreter())
        self.calls = native.make_group(0)  # of functions outside executors
        self.actor_calls = native.make_group(0)
        self.reporter = Reporter(native)
        self.executors: list[_native.Group] = []
        self.pools: weakref.WeakSet[Any] = weakref.WeakSet()
        self.queued: set[Any] = set()  # the ActorPools with calls that have not started
        self.arguments: Arguments | None = None
        self.is_closed = False
        self.is_ending = False  # with the script
        self._has_workers_until = 0.0
        self.is_kept = False  # after its last executor
        self.settings: Settings = {}
        self.expected_peers = expected_peers  # 0 once they have joined
        self.launcher = launcher
        self._subscribed: dict[int, concurrent.futures.Future[Any]] = {}
        self._runs_callbacks = False
        self._tokens = itertools.count()
        self._thread = threading.Thread(target=self._receive, name="covey-news", daemon=True)
        self._may_start = threading.Lock()
        if not is_interpreter():  # most interpreters need no thread
            self._start_thread()

    def _start_thread(self) -> None:
        if self._may_start.acquire(blocking=False):
            self._thread.start()

    def subscribe(self, future: "concurrent.futures.Future[Any]", call: _native.Call) -> bool:
        """Returns False if the call is done. Otherwise the session's thread settles the future."""
        self._start_thread()
        token = next(self._tokens)
        self._subscribed[token] = future
        if call.subscribe(token):
            return True
        del self._subscribed[token]
        return False

    def settle_finished(self) -> None:
        for future in list(self._subscribed.values()):
            future.done()

    def print_output(self) -> None:
        if not is_interpreter():
            self.reporter.print_output()

    def _receive(self) -> None:
        while (tokens := self.native.wait_for_news()) is not None:
            self.print_output()
            if not is_interpreter():
                self.reporter.report_if_due()
            if self.arguments is not None:
                self.arguments.forget()
            if not tokens:
                self.code.forget()
            self._runs_callbacks = True
            for token in tokens:
                with contextlib.suppress(SystemExit, KeyboardInterrupt):  # from a callback
                    self._subscribed.pop(token).done()
            self._runs_callbacks = False

    def wait_for_workers(self) -> None:
        deadline = time.monotonic() + _JOIN_TIMEOUT_S
        while len(members := [each for each in self.native.members() if each[1]]) < self.expected_peers:
            if self.have_workers_ended():
                raise Error("cannot start the workers: peerd has ended, and has printed why")
            if time.monotonic() > deadline:
                warnings.warn(f"only {len(members) - 1} of {self.expected_peers - 1} workers have joined within 30 s", stacklevel=2)
                break
            time.sleep(0.002)
        others = "; ".join(f"{name} has {version}" for name, version, _ in members if version != VERSION)
        if self.expected_peers > 1 and not any(is_worker for _, _, is_worker in members):
            text = "no worker can be used: " + (f"this process has {VERSION}, and {others}" if others else _NO_WORKER)
            raise CodeMismatchError(text, "build_mismatch") if others else ResourceError(text, "no_such_resources")
        if others:
            warnings.warn(f"some workers are not used: this process has {VERSION}, and {others}", stacklevel=2)
        if sum(bool(is_worker) for _, _, is_worker in members) > 1:
            self._wait_for(self.native.introduce_workers())
        self.expected_peers = 0

    def have_workers_ended(self) -> bool:
        """They end without this process after `peerd stop`, at a time limit, or when it was out of reach for too long."""
        return self.launcher is not None and bool(self.launcher.ending())

    def require_workers(self) -> None:
        if self.is_ending and (thread := threading.current_thread()).daemon and not thread.name.startswith("covey-"):
            raise RuntimeError("cannot schedule new futures after interpreter shutdown")  # or the end might never come
        if (now := time.monotonic()) < self._has_workers_until:
            return  # asking the system takes a sixth of a submission's time
        if self.launcher is not None and not self.is_closed and (ending := self.launcher.ending()):
            _native.refuse_if_forked()
            remedy = "call covey.init() or make a new executor to start others, or covey.shutdown()"
            raise Error(f"the workers have ended: {ending}; {remedy}", "shut_down")
        self._has_workers_until = now + 0.001

    def _survey(self, cancels_idle: bool) -> _ending.Survey | None:
        for each in list(self.queued):
            each._dispatch()
        self.settle_finished()
        runs_callbacks = self._runs_callbacks and threading.current_thread() is not self._thread
        self._wait_for(call := self.native.survey_work(cancels_idle))
        ended = call.result()
        if ended is None or ended[0] != RETURNED or self.have_workers_ended():
            return None
        survey = _ending.Survey.parse(bytes(ended[3][0]).decode(errors="replace"))
        if queued := sum(len(each._queued) for each in self.queued if each._running):
            survey.unfinished["an ActorPool"] = queued
        if runs_callbacks:
            survey.unfinished["a callback"] = 1
        return survey

    def finish_calls(self) -> None:
        """Also waits for those that tasks, actors and callbacks make meanwhile."""
        _ending.wait_for_calls(self._survey)
        if count := sum(each.unfinished() for each in (self.calls, self.actor_calls, *self.executors)) * self.have_workers_ended():
            _reports.fail(f"the workers have ended while {count} calls were unfinished")

    def _wait_for(self, call: _native.Call) -> None:
        while not call.wait(0.1, False) and not self.have_workers_ended():
            self.print_output()

    def close(self, waits: bool = True) -> None:
        self.is_closed = True
        _closed.append(self.reporter)
        try:
            try:
                if not _is_exiting:
                    self._wait_for(self.native.rescue_results())  # the program may read its futures when the workers have gone
                if waits:
                    self._wait_for(self.native.wind_down())
                    for stopping in [self.native.stop_pool(each._native) for each in self.pools]:  # or they would replace their instances
                        if not self.actor_calls.unfinished():
                            self._wait_for(stopping)
            finally:
                self.native.close()
            if waits and threading.current_thread() is not self._thread:
                self._thread.join()
        finally:
            if self.launcher is not None:
                self.launcher.close(waits)


_lock = threading.RLock()
_current: Session | None = None
_closed: collections.deque[Reporter] = collections.deque(maxlen=64)  # the program may still look at their futures
_is_exiting = False


def is_interpreter() -> bool:
    return _channel.channel is not None


def joined(pairs: Mapping[str, object]) -> str:
    return ",".join(f"{name}={value}" for name, value in pairs.items())


@contextlib.contextmanager
def peer_environment(variables: Mapping[str, str], tag_suffix: str = "") -> Iterator[None]:
    """Sets the variables from which a peer starts. Afterwards, those of a job are hidden from child processes."""
    from ._launch import PEER_VARIABLES

    settings = {**os.environ, **variables}
    changes = {
        **variables,
        "COVEY_BUILD_TAG": f"{VERSION} {settings.get('COVEY_BUILD_TAG', '')}{tag_suffix}",
        "COVEY_LABELS": ",".join(filter(None, [settings.get("COVEY_LABELS"), f"python={VERSION}"])),
    }
    before = {name: os.environ.get(name) for name in changes} | dict.fromkeys(PEER_VARIABLES)
    os.environ.update(changes)
    try:
        yield
    finally:
        for name, value in before.items():
            if value is None:
                os.environ.pop(name, None)
            else:
                os.environ[name] = value


def _start(workers: int | None, settings: Settings) -> Session:
    from ._launch import PEER_VARIABLES, Launcher

    given = dict(settings)
    variables = dict(given.pop("env", {}))
    variables |= {f"COVEY_{name.upper()}": joined(given.pop(name)) for name in ("resources", "labels") if name in given}
    if given and "address" not in given:
        raise ValueError(f"{min(given)} is for workers on a cluster, and needs address")
    if workers is None and not given:
        threads = os.environ.get("COVEY_THREADS", "")
        workers = int(threads) if threads.isdigit() else _native.available_cpus()
    options = [word for path, name in given.pop("volumes", {}).items() for word in ("--volume", f"{name}={os.fspath(path)}")]
    if isinstance(given.get("secrets"), str):
        raise TypeError("secrets is a list of names")
    options += [word for name in given.pop("secrets", ()) for word in ("--secret", name)]
    for name, value in given.items():
        options += ["--" + name.replace("_", "-"), str(value) if isinstance(value, int) else os.fspath(value)]
    folder = os.fspath(settings.get("working_dir", "."))
    _settings.note_start(not options, {*variables, *settings.get("secrets", ())}, folder)
    arrivals = Arrivals(folder) if options else None
    launcher = Launcher(workers, options, variables)
    try:
        for name in PEER_VARIABLES:
            os.environ.pop(name, None)  # of a job that consists of this process alone
        # The job has a key of its own, whatever this process has used to reach the cluster.
        credentials = {f"COVEY_{each}_FILE": "" for each in ("KEY", "CERTIFICATE", "PRIVATE_KEY", "AUTHORITY")}
        with peer_environment(credentials | launcher.variables):
            native = _native.Session.start_main()
    except BaseException:
        launcher.close(waits=False)
        raise
    session = Session(native, launcher, int(launcher.variables["COVEY_PEERS"]))
    session.settings, session.reporter.arrivals = settings, arrivals
    return session


def acquire(workers: int | None, settings: Settings, keep: bool) -> Session:
    """Returns the running session, or starts one. The workers that a launcher has started take the place of those that are asked for."""
    global _current
    if workers is not None and workers <= 0:
        raise ValueError("the number of workers must be greater than 0")
    _native.refuse_if_forked()
    with _lock:
        if _is_exiting:
            raise RuntimeError("cannot schedule new futures after interpreter shutdown")
        if _current is not None and _current.have_workers_ended():
            ended, _current = _current, None
            ended.close(waits=False)
            if not settings and "address" in ended.settings:  # they must not silently become local ones
                workers, settings = workers or (ended.launcher.workers if ended.launcher else None), ended.settings
        if _current is None and is_interpreter():
            connected = Session(_proxy.request("session"))
            connected.native.await_own_join().wait(None, False)
            connected.is_kept = True
            _current = connected
        elif _current is None:
            _current = _start(workers, settings)
        elif settings and _current.launcher is not None and settings != _current.settings:
            raise Error("workers with other settings are running; shut their executor down or call covey.shutdown() first", "bad_argument")
        session = _current
        try:
            if session.expected_peers:
                session.wait_for_workers()
        except BaseException:
            if session.launcher is not None:
                _current = None
                session.close(waits=False)
            raise
        session.is_kept |= keep
        return session


def kept() -> Session:
    """Returns the session for functions, actors and objects, which have no `with` block to end it."""
    session = _current
    if session is not None:
        session.require_workers()
    return session if session is not None and session.is_kept and not session.expected_peers else acquire(None, {}, keep=True)


def add_executor(workers: int | None, settings: Settings) -> tuple[Session, _native.Group]:
    with _lock:
        session = acquire(workers, settings, keep=False)
        is_limited = workers is not None and (session.launcher is None or workers < slots_of(session))
        session.executors.append(session.native.make_group(workers or 0 if is_limited else 0, is_ordered=workers == 1))
        return session, session.executors[-1]


def remove_executor(session: Session, group: _native.Group, waits: bool) -> None:
    global _current
    with _lock:
        if group in session.executors:
            session.executors.remove(group)
        if session.executors or session.is_kept or session is not _current:
            return
        _current = None
    try:
        if waits and not _is_exiting:
            session.finish_calls()
    finally:
        session.close(waits)


def workers_of(session: Session) -> list[str]:
    """A peer's label has the number of workers that it stands for, and of the tasks that it runs at a time."""
    counts = {name: int(label.split()[0]) for name, _, label in session.native.members() if label}
    return sorted(name if count == 1 else f"{name}/{index + 1}" for name, count in counts.items() for index in range(count))


def slots_of(session: Session) -> int:
    return sum(int(label.split()[1]) for _, _, label in session.native.members() if label)


def settings_of(**given: Any) -> Settings:
    return {name: value for name, value in given.items() if value is not None}


def init(
    workers: int | None = None,
    *,
    address: str | None = None,
    key_file: Path | None = None,
    pip: Path | None = None,
    conda: Path | None = None,
    image: Path | None = None,
    working_dir: Path | None = None,
    env: Mapping[str, str] | None = None,
    resources: Mapping[str, int] | None = None,
    labels: Mapping[str, str] | None = None,
    cpus: int | None = None,
    gpus: int | None = None,
    memory_mib: int | None = None,
    volumes: Mapping[str, str] | None = None,
    secrets: Sequence[str] | None = None,
) -> None:
    """Starts workers, which otherwise start on first use. Under `peerd run -n` or `peerd submit -n`, the job's workers are used instead.

    Args:
        workers: How many tasks run at a time. The default is one for each CPU of this host, or of the cluster.
        address: A daemon of the cluster to run on.
        key_file: The key of that cluster.
        pip: A file of requirements, which the cluster's hosts install.
        conda: The same for a conda environment.
        image: A container image for the cluster's hosts.
        working_dir: A folder that is sent to them, and in which tasks start.
        env: Variables for the workers.
        resources: Counted resources that each worker offers, such as `{"licence": 1}`.
        labels: The labels of each worker, for the option `where`.
        cpus: What each worker reserves. With this or a later argument, and for a user of a shared cluster, the workers wait in its queue.
        gpus: The same for GPUs.
        memory_mib: The same for memory.
        volumes: The names of volumes, by the paths at which the workers get them.
        secrets: The names of secrets, which the workers get as variables.

    Raises:
        Error: The workers cannot start, or others with different settings are running.

    Examples:
        >>> covey.init(2)
        >>> len(covey.workers())
        2
    """
    settings = settings_of(address=address, key_file=key_file, pip=pip, conda=conda, image=image, working_dir=working_dir)
    queued = settings_of(cpus=cpus, gpus=gpus, memory_mib=memory_mib, volumes=volumes, secrets=secrets)
    session = acquire(workers, {**settings, **queued, **settings_of(env=env, resources=resources, labels=labels)}, keep=True)
    if session.launcher is not None and workers is not None and workers != (session.launcher.workers or len(workers_of(session))):
        raise Error("another number of workers is running; call covey.shutdown() first", "bad_argument")


def shutdown(wait: bool = True) -> None:
    """Ends the workers that this process has started, with their actors and objects.

    Args:
        wait: Whether it first waits for all calls, as the end of a script does. It does not while an exception is on its way. Calls that
            it does not wait for fail.

    Examples:
        >>> covey.shutdown()
    """
    global _current
    _native.refuse_if_forked()
    session = _current
    if session is None or session.launcher is None:
        return
    if wait and sys.exc_info()[1] is None:
        session.finish_calls()
    with _lock:
        if session is not _current:
            return
        _current = None
    session.close()


def workers() -> list[str]:
    """Returns the names of the workers that are alive, and starts them if there are none yet.

    Examples:
        >>> len(covey.workers())
        2
    """
    return workers_of(kept())


def cluster_resources() -> dict[str, int]:
    """Returns the `cores`, `gpus`, `memory_mib` and custom resources of all workers together, whether they are in use or not.

    Examples:
        >>> covey.cluster_resources()["cores"] >= 2
        True
    """
    totals = {"cores": 0, "gpus": 0, "memory_mib": 0}
    for name, amount in kept().native.resources():
        totals[name] = totals.get(name, 0) + amount
    return totals


def gpus() -> list[int]:
    """Returns the indices of the GPUs that the running task or actor holds. It sees no others, so they count from 0.

    With `COVEY_PYTHON_SHARED=1`, a task sees all GPUs of its host, and these are indices among them. So they are for a rank
    of a gang, which also sees those of the other ranks on its host.

    Examples:
        >>> covey.remote(covey.gpus).remote().result()
        []
    """
    if _channel.is_threaded:
        held = sum(int(each.removeprefix("GPUS=")) for each in (_proxy.ask_job("describe") or (0, "", []))[2])
        return [index for index in range(held.bit_length()) if held >> index & 1]
    return list(_devices.held)


def forget_arguments() -> None:
    """An idle interpreter has no thread that would do it later."""
    if _current is not None:
        if _current.arguments is not None:
            _current.arguments.forget(0)
        _current.code.forget(is_idle=True)


def join_job_if_launched() -> None:
    """A launcher starts the job's other processes only when this one listens."""
    global _current
    text = os.environ.get("COVEY_PEERS", "")
    peers = int(text) if text.isdigit() else 0
    if peers > 1 or (peers == 1 and os.environ.get("COVEY_NODE_TYPES")):
        # Without these, the peer listens only on loopback and contacts nobody.
        is_local = not any(os.environ.get(f"COVEY_{each}") for each in ("BIND", "ADVERTISE", "JOIN", "JOB_ID", "NODE_TYPES"))
        _settings.note_start(has_local_workers=is_local)
        with peer_environment({}):
            _current = Session(_native.Session.start_main(), None, peers)
        _current.is_kept, _current.reporter.arrivals = True, None if is_local else Arrivals(".")


def _finish_at_exit() -> None:
    global _current, _is_exiting
    if is_interpreter() or _native.is_forked():
        return
    session, has_failed = _current, hasattr(sys, "last_value")
    try:
        if session is not None and not has_failed:
            session.is_ending = True
            session.finish_calls()
    except KeyboardInterrupt:
        has_failed = True
        _native.fail_at_exit()
    finally:
        _is_exiting, _current = True, None
        if session is not None:
            session.close(waits=not has_failed)
        for each in [] if has_failed else list(_closed):
            each.print_output()
            each.report_failures(is_last=True)
        if not has_failed:
            _reports.conclude()


def _forget_in_child() -> None:
    global _lock
    _lock = threading.RLock()
    _native.after_fork()
    if _current is not None and _current.launcher is not None:
        _current.launcher.close(waits=False)  # or the job would outlive the parent


atexit.register(_finish_at_exit)
os.register_at_fork(after_in_child=_forget_in_child)
