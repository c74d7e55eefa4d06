"""Keeps tasks from repeating each other's random numbers.

A task's process gives each global generator a stream of its own. A generator in arguments or in an object has a token instead. A call that
draws from its copy reports the token to the script, where the second such report is an error.
"""

import collections
import contextlib
import os
import pickle
import sys
import threading
from collections.abc import Iterator
from typing import Any

from . import _channel
from ._exceptions import Error, Reduced
from ._generators import is_generator, reseed, reseed_libraries, seeded_libraries
from ._pickling import PROTOCOL, Pickler, is_hidden_generator
from ._protocol import CREATE, DRAWN

_MAX_TOKENS = 1024
REPEATED = (
    "several calls have got copies of one random generator with their function, arguments or objects, and have drawn the same numbers; "
    "pass each call a seed or a generator of its own, such as those of rng.spawn(n)"
)

_lock = threading.Lock()
_sent: dict[int, tuple[Any, int | None, bytes]] = {}  # by id, oldest first; NumPy's allow no weak references
_reports: collections.Counter[bytes] = collections.Counter()  # in the script, by token
unraised: set[bytes] = set()  # the repeated tokens for which no result has raised yet


def is_random_generator(value: Any) -> bool:
    """Leaves out those behind the functions of `random` and `numpy.random`."""
    return is_generator(value) and not is_hidden_generator(value)


def is_in_task() -> bool:
    job = _channel.job_of_thread()
    return job is not None and job.actor is None


@contextlib.contextmanager
def keeping_streams() -> Iterator[None]:
    """Afterwards, the libraries' own generators go on as before. Those of libraries that were loaded meanwhile get new streams."""
    before = seeded_libraries()
    steps: list[tuple[Any, Any]] = []
    if library := before.get("random"):
        steps.append((library.setstate, library.getstate()))
    if library := before.get("numpy.random"):
        steps.append((library.set_state, library.get_state(legacy=False)))
    if library := before.get("torch"):
        steps += [(library.manual_seed, library.initial_seed()), (library.set_rng_state, library.get_rng_state())]
    try:
        yield
    finally:
        reseed_libraries()
        for restore, state in steps:
            restore(state)


def _state_of(generator: Any) -> int:
    return hash(pickle.dumps(generator.__reduce_ex__(PROTOCOL)[1:], PROTOCOL))


def _token_of(generator: Any) -> bytes:
    """One that can take a new seed counts as another whenever its state differs."""
    state = _state_of(generator) if hasattr(generator, "seed") else None
    with _lock:
        known = _sent.pop(id(generator), None)
        known = _sent[id(generator)] = known if known is not None and known[1] == state else (generator, state, os.urandom(8))
        if len(_sent) > _MAX_TOKENS:
            del _sent[next(iter(_sent))]
    return known[2]


def reduce(generator: Any, is_global: bool) -> tuple[Any, ...]:
    return _load, (None if is_global else _token_of(generator), Reduced(*generator.__reduce_ex__(PROTOCOL)))


class ArgumentPickler(Pickler):
    def reducer_override(self, value: Any) -> Any:
        return reduce(value, is_global=False) if is_random_generator(value) else super().reducer_override(value)


class _Copy:
    """A call's copy of a generator. Giving that a new seed is no draw."""

    def __init__(self, token: bytes, generator: Any) -> None:
        self.token, self._generator, self._is_reseeded = token, generator, False
        if hasattr(generator, "setstate"):
            generator.seed, generator.setstate = (self._noting(each) for each in (generator.seed, generator.setstate))
        elif (bits := getattr(generator, "_bit_generator", None)) is not None and bits._seed_seq is None:
            bits.__setstate__((bits.state, sys.modules["numpy.random"].SeedSequence(0)))  # which NumPy's `seed` drops again
        self._seed, self._state = self._seed_of(), _state_of(generator)

    def _noting(self, method: Any) -> Any:
        def reseed(*args: Any, **kwargs: Any) -> Any:
            self._is_reseeded = True
            return method(*args, **kwargs)

        return reseed

    def _seed_of(self) -> Any:
        generator = self._generator
        return generator.initial_seed() if hasattr(generator, "initial_seed") else getattr(getattr(generator, "_bit_generator", None), "_seed_seq", None)

    def has_drawn(self) -> bool:
        """Also ends the watch."""
        for name in ("seed", "setstate"):
            getattr(self._generator, "__dict__", {}).pop(name, None)
        return not self._is_reseeded and self._seed == self._seed_of() and self._state != _state_of(self._generator)


def _load(token: bytes | None, generator: Any) -> Any:
    job = _channel.job_of_thread()
    if job is None:
        return generator
    if token is None and job.actor is None:
        reseed(generator)
    elif token is not None and job.action != CREATE and not (job.actor is not None and job.actor.description.gang):
        job.generators = [*(job.generators or ()), _Copy(token, generator)]
    return generator


def report(job: _channel.Job) -> list[bytes]:
    """Tells the script the tokens of the copies from which a call has drawn, and returns them."""
    tokens = list({each.token for each in job.generators or () if each.has_drawn()})
    job.generators = None
    for each in tokens:
        _channel.send_output(DRAWN, each)
    return tokens


def note_report(token: bytes) -> None:
    _reports[token] += 1
    if _reports[token] == 2:
        unraised.add(token)
    if len(_reports) > _MAX_TOKENS:
        del _reports[next(iter(_reports))]


def checked(tokens: list[bytes], result: Any) -> Any:
    """Loads the result of a call that has drawn."""
    if any(_reports[each] > 1 for each in tokens):
        unraised.difference_update(tokens)
        raise Error(REPEATED, "bad_argument")
    return result
