"""Publishes what calls have in common, so that it is sent once: functions, and the caller's modules and settings."""

import functools
import itertools
import os
import pickle
import time
import types
import weakref
from collections.abc import Callable
from typing import Any, NamedTuple

from . import _kept, _libraries, _mapped, _module_variables, _modules, _native, _parts, _pickling, _settings
from ._captured import Captured
from ._contents import hash_of
from ._globals import Dumped
from ._pickling import is_importable
from ._protocol import ATOMS

REUSABLE = 1  # this bit of a key says that a worker may keep the loaded function, and not only its pickle
_MAX_FUNCTIONS = 512

_scope_numbers = itertools.count(1)


class Wrapper:
    """The base of what `@covey.remote` returns, which takes the name of the original in its module."""

    __wrapped__: Any

    def _is_importable(self) -> bool:
        return is_importable(self, self.__wrapped__)


def refresh(is_thorough: bool = False) -> None:
    """Looks at the settings and the modules of this process. An executor, a loop, a map and an actor start with a thorough look."""
    _libraries.refresh()
    _module_variables.refresh(is_thorough)


def _for_workers(state: _module_variables.State) -> _module_variables.State:
    return state if _mapped.are_workers_local else state.only_certain()


class Published(NamedTuple):
    """A function as it was pickled once, for many calls."""

    code: _native.Code
    instances: dict[int, Any]  # see `Dumped.instances`
    function: Any = None  # in a map

    def suits(self, args: tuple[Any, ...]) -> bool:
        """Returns False if an argument may be among its instances, which only a common pickle preserves."""
        if not self.instances:
            return True
        return self.instances.keys().isdisjoint(map(id, args)) if self.function is not None else ATOMS.issuperset(map(type, args))


class _Known(NamedTuple):
    reference: Any  # a weak one, which removes the entry, so that it keeps neither data nor actors alive
    captured: Captured | None  # None: it has been used once
    published: Published | None  # None: it goes with each call
    expires_at: list[float]  # empty unless it holds mutable values, which the script may want to free


class _Context(NamedTuple):
    parts: tuple[Any, ...]  # from which it was made
    code: _native.Code


class Publisher:
    """Keeps the code that the workers of one session fetch from this process."""

    def __init__(self, session: _native.Session, is_script: bool) -> None:
        self._session, self._is_script = session, is_script
        self.parts = _parts.Parts(lambda digest, data: session.publish(digest | 2, data, None))
        self._functions: dict[int, _Known] = {}
        self._contexts: dict[int, _Context] = {}  # by scope
        self._running: frozenset[int] = frozenset()  # scopes
        self._newest = 0
        self._variables: tuple[Any, Any, list[_native.Code]] = None, None, []  # as they are, as they are sent, and the large ones

    def begin_scope(self) -> int:
        """Returns the number of a new executor or loop. In a task, it belongs to the scope of that task."""
        refresh(is_thorough=True)
        number = next(_scope_numbers) if self._is_script else 0
        self._running, self._newest = self._running | {number}, max(self._newest, number)
        return number

    def end_scope(self, number: int) -> None:
        self._running -= {number}
        self._contexts.pop(number, None)

    def _context_parts(self, scope: int) -> tuple[Any, ...]:
        place = _kept.Scope(scope, self._running, self._newest) if self._is_script else _kept.scope
        return _modules.generation(), _settings.current(), _module_variables.state, place

    def context(self, scope: int = 0) -> _native.Code:
        """Returns the modules, variables and settings of this process."""
        known = self._contexts.get(scope)
        if known is not None:
            generation, settings, variables, place = known.parts
            is_placed = place.running is self._running if self._is_script else place is _kept.scope
            if is_placed and variables is _module_variables.state and generation == _modules.generation() and settings is _settings.current():
                return known.code
        parts = self._context_parts(scope)
        variables, large = self._with_large_parts(parts[2])
        code = self._publish(pickle.dumps((_modules.listing(), parts[1], variables, parts[3]), _pickling.PROTOCOL), None, large, REUSABLE)
        if scope == 0 or scope in self._running:
            self._contexts[scope] = _Context(parts, code)
        return code

    def _with_large_parts(self, state: _module_variables.State) -> tuple[_module_variables.State, list[_native.Code]]:
        known = self._variables
        if known[0] is not state:
            sent = _for_workers(state).values
            large = {key: self.parts.publish(each.data).code for key, each in sent.items() if len(each.data) >= _parts.MIN_BYTES}
            values = {**sent, **{key: sent[key]._replace(data=each.key) for key, each in large.items()}}
            known = self._variables = state, state._replace(values=values), list(large.values())
        return known[1:]

    def pickled_context(self) -> tuple[int, bytes]:
        """Returns a complete one with its key, for an actor, which may restart when this process has gone."""
        _, settings, variables, place = self._context_parts(0)
        data = pickle.dumps((_modules.listing(), settings, _for_workers(variables), place), _pickling.PROTOCOL)
        return hash_of(data), data

    def published(self, function: Callable[..., Any]) -> Published | None:
        """Returns None if the function is to be pickled with the arguments, as a lambda or closure is when it is used for the first time."""
        known = self._functions.get(id(function))
        if known is not None and known.captured is not None and (known.published is None or known.captured.is_current()):
            if not known.captured.is_self_contained or known.published is None:
                refresh()
            if known.expires_at and known.published is not None:
                known.expires_at[0] = time.monotonic() + _parts.MAX_AGE_S
            return known.published
        refresh()
        if not isinstance(function, (types.FunctionType, types.BuiltinFunctionType, type, Wrapper)):
            return None
        if known is None and not isinstance(function, Wrapper) and "<" in getattr(function, "__qualname__", "<"):
            return self._remember(function, None, None)
        captured = Captured(function)
        return self._remember(function, captured, self._publish_function(function, captured) if captured.is_complete else None)

    def _remember(self, function: Any, captured: Captured | None, published: Published | None) -> Published | None:
        if len(self._functions) >= _MAX_FUNCTIONS:
            self._functions.clear()
        expires_at = [time.monotonic() + _parts.MAX_AGE_S] if captured is not None and (captured.mutable or published is None) else []
        reference = weakref.ref(function, functools.partial(self._functions.pop, id(function)))
        self._functions[id(function)] = _Known(reference, captured and (captured if published else Captured(None)), published, expires_at)
        return published

    def forget(self, is_idle: bool = False) -> None:
        """Lets go of the values that no call has used for a while."""
        self.parts.forget(0 if is_idle else _parts.MAX_AGE_S)
        for key, known in self._functions.copy().items():
            if known.expires_at and (is_idle or known.expires_at[0] < time.monotonic()):
                self._functions.pop(key, None)

    def _publish_function(self, function: Any, captured: Captured | None) -> Published:
        handles: list[Any] = []
        dumped = Dumped(function, (handles, None, []), self.parts)
        is_reusable = captured is not None and captured.is_complete and not captured.has_own_state
        return Published(self._publish(dumped.data, handles or None, dumped.codes, REUSABLE if is_reusable else 0), dumped.instances())

    def for_map(self, function: Callable[..., Any]) -> Published:
        refresh(is_thorough=True)
        # Pickling takes a millisecond, and a program may map the same function in each of its steps.
        known = self.published(function) if "<" not in getattr(function, "__qualname__", "<") else None
        published = known or self._publish_function(function, Captured(function) if type(function) is types.FunctionType else None)
        return published._replace(function=function)

    def initializer(self, function: Callable[..., Any], args: tuple[Any, ...]) -> _native.Code:
        """Its key is new, so the interpreters that have run it serve no other executor."""
        handles: list[Any] = []
        dumped = Dumped((function, args, os.urandom(8)), (handles, None, []), self.parts, initargs=args)
        return self._publish(dumped.data, handles or None, dumped.codes, 0)

    def _publish(self, data: bytes, handles: list[Any] | None, needed: list[_native.Code], reusable: int) -> _native.Code:
        code = self._session.publish(hash_of(os.urandom(8) if handles else data) & ~1 | 2 | reusable, data, handles)
        return code.keeping(needed) if needed else code
