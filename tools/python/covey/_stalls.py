"""Reports an actor with concurrent methods that can start no further one, because those that run all wait for other calls.

The runtime finds cycles of actors that run one method at a time, and cannot see into the others.
"""

import contextlib
import threading
from collections.abc import Iterator
from typing import Any

from . import _channel, _native, _proxy
from ._protocol import WARNING

_PATIENCE_S = 5.0
_NOTICE_S = 0.25


def _report_if_stalled(job: _channel.Job, blocks_loop: bool) -> None:
    actor, channel = job.actor, _channel.channel
    assert channel is not None
    waiting, limit = set(actor.waits.copy().values()), actor.description.max_concurrency
    others = [each for each in list(channel.unfinished.values()) if each.actor in (actor, None) and each not in waiting]
    if blocks_loop and (others or channel.has_unread()):
        cause = "a method blocks its event loop while it waits for a call; use `await` there"
    elif limit and len(waiting) >= limit and others:
        cause = f"all {limit} that may run wait for other calls; raise max_concurrency"
    else:
        return
    title = actor.description.title
    text = f"the actor {title} has started no method for 5 s, which is a deadlock if it waits for itself in a cycle: {cause}"
    _channel.send_output(WARNING, text.encode())


def wait(call: _native.Call, timeout: float | None) -> bool:
    """As the call's own."""
    job = _channel.current.get()
    if job is None or job.actor is None or job.is_done or timeout is not None or not job.actor.description.is_concurrent:
        return call.wait(timeout, True)
    with waiting(call, blocks_thread=True):
        while not call.wait(_PATIENCE_S, True):
            _report_if_stalled(job, job.actor.thread == threading.get_ident())
    return True


@contextlib.contextmanager
def waiting(call: _native.Call, blocks_thread: bool) -> Iterator[None]:
    """Notes that the running method cannot go on without the call."""
    job = _channel.current.get()
    if job is None or job.actor is None or job.is_done:
        yield
        return
    timers: list[Any] = []
    is_named = False

    def look(is_concurrent: bool) -> None:
        nonlocal is_named
        assert job is not None
        if is_concurrent:
            _report_if_stalled(job, blocks_loop=False)
            timers[:] = [job.task.get_loop().call_later(_PATIENCE_S, look, True)]
        else:
            is_named = True
            _proxy.request("set_awaited", call)  # which lets the runtime find a deadlock

    if not blocks_thread:
        import asyncio

        if asyncio.current_task() is not job.task:
            yield
            return
        is_concurrent = job.actor.description.is_concurrent
        timers.append(job.task.get_loop().call_later(_PATIENCE_S if is_concurrent else _NOTICE_S, look, is_concurrent))
    token = object()
    job.actor.waits[token] = job
    try:
        yield
    finally:
        del job.actor.waits[token]
        for each in timers:
            each.cancel()
        if is_named:
            _proxy.request("set_awaited", None)
