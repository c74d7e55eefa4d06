"""Runs the jobs of one interpreter: tasks, one actor, or the actors that share it."""

import collections
import contextlib
import contextvars
import functools
import gc
import inspect
import itertools
import os
import pickle
import socket
import sys
import threading
import time
import traceback
import types
from typing import Any, NoReturn

from . import _channel, _context, _devices, _draws, _kept, _loading, _modules, _native, _new_files, _output, _proxy, _session, _sharing
from ._actors import Description
from ._channel import ENDS_BATCH, IS_SHARED, REPORTS_START, Channel, Job
from ._errors import dump_exception, raise_pickled
from ._exceptions import CodeMismatchError, Reduced
from ._exiting import exit_process, note_actor
from ._loading import Call
from ._pickling import dump_value
from ._protocol import (
    CALL,
    CALL_METHOD,
    CANCELLED,
    CREATE,
    DROP,
    ENDED,
    FOREIGN,
    ITEM,
    NEXT,
    OPEN,
    OPEN_METHOD,
    PRINTED,
    RAISED,
    RAISED_RETRYABLE,
    REFUSED,
    RETURNED,
    STALE,
    STARTED,
    Payload,
)
from ._running import Interrupted, cancel_other_tasks

_NOTHING: Payload = b"", None
# A step of a generator goes on for so long, while its items fit into the socket, where each takes some more room.
_STEP_S, _STEP_BYTES, _FRAME_BYTES = 0.001, 128 << 10, 768
_IDLE_MS = 100
_COPIED_KIB = 2048  # about what an interpreter writes of the pages that it has inherited

forked_kib = 0
_generators: dict[tuple[int, int], tuple[Any, Any]] = {}  # with contexts; by target and opening job, which is 0 for a function


def anonymous_kib() -> int:
    with contextlib.suppress(OSError), open("/proc/self/statm", "rb") as file:
        _, resident, shared, *_ = map(int, file.read().split())
        return (resident - shared) * os.sysconf("SC_PAGESIZE") >> 10
    return 0


class _Actor:
    def __init__(self, description: Description) -> None:
        self.description = description
        self.instance: Any = None
        self.thread = threading.get_ident()
        self.threads: Any = None
        self.permits: Any = None
        if description.max_concurrency > 1:
            from concurrent.futures import ThreadPoolExecutor

            self.threads = ThreadPoolExecutor(description.max_concurrency, description.title, _devices.select)


def _dump_results(values: Any, count: int, retry_on: Any) -> list[Payload]:
    """Each is stored before a generator makes the next one."""
    if isinstance(values, (str, bytes, dict)) or not hasattr(values, "__iter__"):
        raise TypeError(f"with returns={count}, a function must return a sequence or yield its values, not a {type(values).__name__}")
    payloads: list[Payload] = []
    try:
        payloads.extend(map(_sharing.dump_result, itertools.islice(values, count + 1)))
    except Exception as failure:
        if len(payloads) in (0, count) or isinstance(failure, retry_on):
            raise
        raising = dump_value(Reduced(raise_pickled, ((dump_exception(failure)[0], None),)))
        return payloads + [raising] * (count - len(payloads))  # the values before it are right
    if len(payloads) != count:
        raise ValueError(f"with returns={count}, a function has returned {'more' if len(payloads) > count else len(payloads)} values")
    return payloads


def _method_of(instance: Any, name: str) -> Any:
    """Data of the instance does not hide a method of the same name, because a handle offers only methods."""
    method = getattr(instance, name)
    if callable(method):
        return method
    method = inspect.getattr_static(type(instance), name)
    return method.__get__(instance, type(instance)) if hasattr(method, "__get__") else method


async def _construct(kind: Any, /, *args: Any, **kwargs: Any) -> Any:
    instance = kind.__new__(kind) if kind.__new__ is object.__new__ else kind.__new__(kind, *args, **kwargs)
    await instance.__init__(*args, **kwargs)
    return instance


async def _next_item(generator: Any) -> Payload | None:
    async for item in generator:
        return dump_value(item)
    return None


def _next_items(job: Job, generator: Any, context: _loading.Context, seconds: float) -> Payload | None:
    """Returns the last item of a step, or None at the end. Earlier ones are sent at once, because the next may take long."""
    deadline, room = time.monotonic() + seconds, _STEP_BYTES
    for item in generator:
        payload = dump_value(item)
        room -= len(payload[0]) + _FRAME_BYTES
        if payload[1] or room < 0 or job.unsent or time.monotonic() >= deadline:
            return payload
        _loading.check_late_imports(context)
        _new_files.deliver()
        _channel.channel.send(job, PRINTED, payload[0], ITEM)  # type: ignore[union-attr]
    return None


async def _close(generator: Any) -> None:
    await generator.aclose()


class _Runner:
    """Runs jobs on one thread. Between them, that runs the event loop of their coroutines."""

    _is_spoiled = False  # the worker has been asked to kill this process

    def __init__(self, channel: Channel) -> None:
        self._channel = channel
        self._loop: Any = None
        self._wakeup: Any = None  # the future that ends the loop's run
        self._coroutines = 0
        self._must_end = False
        self._checks_every_call = _devices.are_visible()
        self._actor: _Actor | None = None

    def _event_loop(self) -> Any:
        if self._loop is None:
            import asyncio

            self._loop = asyncio.new_event_loop()
            asyncio.set_event_loop(self._loop)
        return self._loop

    def _wake(self) -> None:
        if self._wakeup is not None and not self._wakeup.done():
            self._wakeup.set_result(None)

    def _run_loop(self, is_brief: bool) -> None:
        """Runs until `_wake`, or if it is brief until the coroutines that are ready have had their turn."""
        self._wakeup = self._loop.create_future()
        if is_brief:
            self._loop.call_soon(self._wake)
        while not self._wakeup.done():
            with contextlib.suppress(SystemExit, KeyboardInterrupt, RuntimeError):  # a background task has raised it, or stopped the loop
                self._loop.run_until_complete(self._wakeup)
            if self._loop.is_closed():
                self._loop = None
                return

    def _end(self) -> None:
        if self._loop is not None and not self._loop.is_closed():
            self._loop.run_until_complete(cancel_other_tasks("an actor or worker", _channel.warn))
        if self._actor is not None:
            self._actor.instance = None

    def run(self, job: Job) -> None:
        if self._coroutines:
            self._run_loop(is_brief=True)  # methods start in the order of their calls
        if _Runner._is_spoiled:
            return  # the job fails with the process
        _channel.current.set(job)
        try:
            job.actor = self._actor
            call = self._load(job)
            threads = job.actor and job.actor.threads
            if threads and job.action in (CALL_METHOD, NEXT) and not inspect.iscoroutinefunction(call.function):
                threads.submit(contextvars.copy_context().run, self._call, job, call)
            else:
                self._call(job, call)
        except BaseException as failure:  # noqa: BLE001
            self._fail(job, failure)
        finally:
            _channel.current.set(None)

    def _load(self, job: Job) -> Call:
        action = job.action
        if job.is_cancelled and action != DROP:
            raise Interrupted
        if action == CALL or action == OPEN:
            return _loading.load_task(job)
        if action == CALL_METHOD or action == OPEN_METHOD:
            name, args, kwargs, _, context = _loading.load_method(job)
            return Call(_method_of(job.actor.instance, name), args, kwargs, (), context)
        if action == NEXT:
            generator, context = _generators[job.target, job.function]
            if hasattr(generator, "__anext__"):
                return Call(_next_item, (generator,), context=context)
            may_run_ahead = job.actor is None and not job.flags & REPORTS_START and not self._checks_every_call
            return Call(_next_items, (job, generator, context, _STEP_S * may_run_ahead), context=context)
        if action == DROP:
            return self._drop(job)
        if action == FOREIGN:
            from ._foreign import answer

            return Call(answer, (_loading.payload_of(job)[0],))
        assert action == CREATE
        description, pickled_context, job.data = pickle.loads(job.data)
        job.actor = self._actor = _Actor(description)
        if not job.flags & IS_SHARED:
            _channel.only_actor = job.actor
        if description.gang:
            from ._ranks import become_rank

            become_rank(description)
        kind, args, kwargs, _, context = _loading.load_constructor(job, pickled_context)
        if description.is_concurrent:
            self._event_loop()
        return Call(functools.partial(_construct, kind) if inspect.iscoroutinefunction(kind.__init__) else kind, args, kwargs, (), context)

    def _drop(self, job: Job) -> Call:
        if job.actor is not None and not job.function:
            return Call(setattr, (job.actor, "instance", None))
        generator = _generators.pop((job.target, job.function), [None])[0]
        return Call(_close, (generator,)) if hasattr(generator, "aclose") else Call(getattr(generator, "close", int))

    def _call(self, job: Job, call: Call) -> None:
        try:
            if job.flags & REPORTS_START and not inspect.iscoroutinefunction(call.function):
                self._report_start(job)
            result = self._channel.call(job, call.function, call.args, call.kwargs)
            if type(result) is not types.CoroutineType:
                self._conclude(job, call, result)
            elif job.actor is not None and job.actor.thread != threading.get_ident():
                self._loop.call_soon_threadsafe(self._schedule, job, call, result)
            else:
                self._schedule(job, call, result)
        except BaseException as failure:  # noqa: BLE001
            self._fail(job, failure, call.retry_on)

    def _report_start(self, job: Job) -> None:
        job.flags &= ~REPORTS_START
        self._channel.send(job, STARTED)

    def _schedule(self, job: Job, call: Call, coroutine: Any) -> None:
        self._coroutines += 1
        self._event_loop().create_task(self._await(job, call, coroutine))

    async def _await(self, job: Job, call: Call, coroutine: Any) -> None:
        import asyncio

        job.task, actor = asyncio.current_task(), job.actor
        try:
            if job.is_cancelled:
                raise Interrupted
            if actor is not None and actor.description.max_concurrency > 1:
                actor.permits = actor.permits or asyncio.Semaphore(actor.description.max_concurrency)
            async with actor and actor.permits or contextlib.nullcontext():
                if job.flags & REPORTS_START:
                    self._report_start(job)
                self._conclude(job, call, await coroutine)
        except BaseException as failure:  # noqa: BLE001
            coroutine.close()
            self._fail(job, failure, call.retry_on)
        finally:
            self._coroutines -= 1
            job.task = None
            if _proxy.released:
                self._loop.call_soon(_release)

    def _conclude(self, job: Job, call: Call, result: Any) -> None:
        action, status, payload = job.action, RETURNED, _NOTHING
        if call.context is not None:
            _loading.check_late_imports(call.context)
        if job.generators and (tokens := _draws.report(job)) and action in (CALL, CALL_METHOD) and not job.returns:
            result = Reduced(_draws.checked, (tokens, result))
        if action == NEXT and result is None:
            status = ENDED
            del _generators[job.target, job.function]
        elif action == NEXT:
            payload = result
        elif job.returns:
            _proxy.ask_job("attach", None, self._channel.call(job, _dump_results, (result, job.returns, call.retry_on), None))
        elif action == CALL or action == CALL_METHOD:
            payload = _sharing.dump_result(result)
        elif action == FOREIGN:
            from ._foreign import Failure, instances

            return self._answer(job, status, result, self._must_be_replaced(type(result) is Failure, bool(instances)))
        elif action == CREATE:
            job.actor.instance = result
            note_actor(result)
            payload = b"%d" % (anonymous_kib() - forked_kib + _COPIED_KIB), None
        elif action != DROP:
            key = job.target, job.number if action == OPEN_METHOD else 0
            _generators[key] = result if hasattr(result, "__anext__") else iter(result), call.context
        must_end = self._checks_every_call and self._must_be_replaced(False, job.actor is not None or bool(_generators))
        self._answer(job, status, payload, must_end)

    def _must_be_replaced(self, has_failed: bool, has_state: bool = False) -> bool:
        """An actor or generator that has caught the error may go on without its GPU, so it keeps its state until it fails."""
        name = _devices.fatal_error(has_failed) if has_failed or self._checks_every_call else ""
        if name and has_state and not has_failed:
            self._checks_every_call = _channel.only_actor is None  # a generator's process serves tasks afterwards
            _channel.warn(f"an actor or generator goes on after {name}, but cannot use CUDA again; its process ends at its next exception")
            return False
        return bool(name)

    def _fail(self, job: Job, failure: BaseException, retry_on: Any = ()) -> None:
        if _native.is_forked():
            raise failure
        if job.action == NEXT and not job.is_cancelled:
            _generators.pop((job.target, job.function), None)
        if _context.Rank.gang and job.action == CALL_METHOD and not job.is_cancelled:
            text = traceback.format_exception_only(type(failure), failure)[0].strip()[:500]  # for the ranks that wait for this one
            _proxy.ask_job("set_exception_text", text.encode(errors="backslashreplace").decode())
        if job.is_cancelled:
            self._answer(job, CANCELLED, _NOTHING, self._must_be_replaced(has_failed=True))
        elif isinstance(failure, _kept.Stale):
            self._answer(job, STALE, _NOTHING)
        elif isinstance(failure, _modules.Mismatch) and job.action != CALL_METHOD:
            self._answer(job, REFUSED, (str(failure).encode(errors="replace"), None))
        elif isinstance(failure, _modules.Mismatch):
            self._answer(job, RAISED, dump_exception(CodeMismatchError(f"the actor's worker cannot run this: {failure}", "build_mismatch")))
        else:
            status = RAISED_RETRYABLE if isinstance(failure, retry_on) else RAISED
            self._answer(job, status, dump_exception(failure), self._must_be_replaced(has_failed=True))

    def _answer(self, job: Job, status: int, payload: Payload, must_end: bool = False) -> None:
        _native.refuse_if_forked()  # a child of the task has returned from it
        if job.unsent:
            _output.flush(job)
        _new_files.deliver()
        if payload[1]:
            _proxy.ask_job("attach", payload[1], [])
        job.is_done, job.data, job.inputs, self._must_end = True, None, None, must_end or status == STALE
        _Runner._is_spoiled |= must_end
        self._channel.unfinished.pop(job.number, None)
        self._channel.send(job, status, payload[0], must_end)
        if job.actor is None:
            _session.forget_arguments()
        if _kept.with_handles and job.actor is None and not _generators:
            _kept.release_handles()


def _release() -> None:
    if _proxy.released:
        with contextlib.suppress(OSError):  # the worker has gone, which the channel shows next
            _proxy.request("release")


class _SharedRunner(_Runner):
    """The thread of an actor or task that shares the interpreter."""

    ending: list[threading.Thread] = []  # noqa: RUF012

    def __init__(self, channel: Channel) -> None:
        super().__init__(channel)
        self._jobs: collections.deque[Job | None] = collections.deque()
        self._has_jobs = threading.Event()
        self.thread = threading.Thread(target=self._serve, name="covey-actor", daemon=True)
        self.thread.start()

    def put(self, job: Job | None) -> None:
        """None ends the thread."""
        self._jobs.append(job)
        self._has_jobs.set()
        if (loop := self._loop) is not None:
            with contextlib.suppress(RuntimeError):  # a method has closed it
                loop.call_soon_threadsafe(self._wake)

    def _serve(self) -> None:
        while True:
            self._has_jobs.clear()
            if not self._jobs:
                self._run_loop(is_brief=False) if self._loop is not None else self._has_jobs.wait()
                continue
            if (job := self._jobs.popleft()) is None:
                break
            action, function = job.action, job.function
            self.run(job)
            del job
            _release()
            if _channel.is_threaded:
                continue
            if (action == DROP and not function) or (action == CREATE and (self._actor is None or self._actor.instance is None)):
                break
        self._end()
        if self._loop is not None:
            self._loop.close()


class _TaskThreads:
    """Gives each task a thread that has no other. A generator keeps its thread, whose event loop it may use."""

    def __init__(self, channel: Channel) -> None:
        self._channel = channel
        self._latest: dict[_SharedRunner, Job] = {}

    def put(self, job: Job) -> None:
        own = (each for each, last in self._latest.items() if job.target and last.target == job.target)
        free = (each for each, last in self._latest.items() if last.is_done and (last.target, 0) not in _generators)
        runner = next(own, None) or next(free, None) or _SharedRunner(self._channel)
        self._latest[runner] = job
        runner.put(job)


class _MainRunner(_Runner):
    def serve(self, number: int) -> None:
        channel, jobs = self._channel, self._channel.jobs
        shared: dict[int, _SharedRunner] = {}
        threads = _TaskThreads(channel)
        while True:
            if not jobs:
                if _kept.new_handles and not self._coroutines and not channel.has_unread(_IDLE_MS):
                    _kept.new_handles.clear()
                    gc.collect()
                if _proxy.released:
                    _release()
                # The background work of an actor goes on between its calls, and that of a task does not.
                if self._loop is not None and (self._coroutines or self._actor is not None) and not self._wait_in_loop():
                    continue
                if not channel.read():
                    for runner in shared.values():
                        runner.put(None)
                    self._end()
                    for each in [*_SharedRunner.ending, *(runner.thread for runner in shared.values())]:
                        each.join()  # the forker kills a process that takes too long
                    return
                continue
            job = jobs.popleft()
            if job.action == CREATE and job.flags & IS_SHARED:
                shared[job.target] = _SharedRunner(channel)
            if job.ticket:
                # The worker takes back the jobs of a batch that wait too long.
                if not self._coroutines and not self._must_end and _native.claim(number, job.ticket):
                    self.run(job)
                else:
                    del channel.unfinished[job.number]
                if job.flags & ENDS_BATCH:
                    _native.end_batch(number, job.ticket)
            elif _channel.is_threaded:
                threads.put(job)
            elif job.target not in shared:
                self.run(job)
            elif job.action == DROP and not job.function:
                _SharedRunner.ending = [*filter(threading.Thread.is_alive, _SharedRunner.ending), shared[job.target].thread]
                shared.pop(job.target).put(job)
            else:
                shared[job.target].put(job)
            del job

    def _wait_in_loop(self) -> bool:
        """Returns True once the channel can be read."""
        loop = self._loop
        if not loop.is_closed():
            loop.add_reader(self._channel.file, self._wake)
            self._run_loop(is_brief=False)
        if loop.is_closed():
            self._loop = None
            return False
        loop.remove_reader(self._channel.file)
        return True


def main(number: int, connection: socket.socket, connector: socket.socket, worker: int, gpu_count: int, is_threaded: bool) -> NoReturn:
    """Exits when the worker has closed the connection."""
    sys.modules["__mp_main__"] = sys.modules["__main__"] = types.ModuleType("__main__")  # for the script's globals
    _native.become_interpreter()
    _proxy.attach(connector, worker, number)
    _devices.held = list(range(gpu_count))
    _channel.channel, _channel.is_threaded = Channel(connection), is_threaded
    _MainRunner(_channel.channel).serve(number)
    exit_process()
