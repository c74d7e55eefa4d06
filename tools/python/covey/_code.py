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
from ._globals import Dumped, listed
from ._pickling import is_importable

REUSABLE = 1  # this bit of a key says that a worker may keep the loaded function, and not only its pickle
_MAX_FUNCTIONS, _MAX_AGE_S = 512, 10.0

_scope_numbers = itertools.count(1)


class Wrapper:
    """The base of what `@covey.remote` returns, which takes the name of the original in its module."""

    __wrapped__: Any
    _options: Any
    _derived_from: Any  # by `options`, or None

    @property
    def _original(self) -> Any:
        """The one that has the name in the module. As an attribute, it would keep what the function has captured in a cycle."""
        return self._derived_from or self

    def options(self, **options: Any) -> Any:
        return type(self)(self.__wrapped__, self._options.updated(options), self._original)  # type: ignore[call-arg]

    def __reduce__(self) -> tuple[Any, ...]:
        if is_importable(self, self.__wrapped__):
            return _pickling.look_up, (self.__wrapped__.__module__, self.__wrapped__.__qualname__)
        if self._derived_from is not None:
            return functools.partial(Wrapper.options, self._derived_from, **self._options.given), ()
        return type(self), (self.__wrapped__, self._options)


def refresh(is_thorough: bool = False) -> None:
    """Looks at the settings and the modules of this process. An executor, a loop, a map and an actor start with a thorough look."""
    _libraries.refresh()
    _module_variables.refresh(is_thorough)


def _for_workers(state: _module_variables.State) -> _module_variables.State:
    return state if _mapped.are_workers_local else state.only_certain()


class _Known(NamedTuple):
    reference: Any  # a weak one, which removes the entry, so that it keeps neither data nor actors alive
    captured: Captured | None  # None: it has been used once
    code: _native.Code | None  # None: it goes with each call


class Publisher:
    """Keeps the code that the workers of one session fetch from this process."""

    def __init__(self, session: _native.Session, is_script: bool) -> None:
        self._session, self._is_script = session, is_script
        self._forgets_at = time.monotonic() + _MAX_AGE_S
        self._functions: dict[int, _Known] = {}
        self._contexts: dict[int, tuple[tuple[Any, ...], _native.Code]] = {}  # by scope, with what each was made from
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

    def _dump_context(self, scope: int, variables: _module_variables.State) -> bytes:
        place = _kept.Scope(scope, self._running, self._newest) if self._is_script else _kept.scope
        return pickle.dumps((_modules.listing(), _settings.current(), variables, place), _pickling.PROTOCOL)

    def context(self, scope: int = 0) -> _native.Code:
        """Returns the modules, variables and settings of this process."""
        state = _module_variables.state
        parts = _modules.generation(), _settings.current(), state, self._running, self._newest, _kept.scope
        if (known := self._contexts.get(scope)) is not None and known[0] == parts:
            return known[1]
        variables, large = self._with_large_parts(state)
        code = self._publish(self._dump_context(scope, variables), None, large, REUSABLE)
        if scope == 0 or scope in self._running:
            self._contexts[scope] = parts, code
        return code

    def publish_part(self, data: bytes, digest: int = 0) -> _native.Code:
        return self._session.publish((digest or hash_of(data)) | 2, data, None)

    def _with_large_parts(self, state: _module_variables.State) -> tuple[_module_variables.State, list[_native.Code]]:
        known = self._variables
        if known[0] is not state:
            sent = _for_workers(state).values
            large = {key: self.publish_part(each.data) for key, each in sent.items() if len(each.data) >= _parts.MIN_BYTES}
            values = {**sent, **{key: sent[key]._replace(data=each.key) for key, each in large.items()}}
            known = self._variables = state, state._replace(values=values), list(large.values())
        return known[1:]

    def pickled_context(self) -> bytes:
        """Returns a complete one, for an actor, which may restart when this process has gone."""
        return self._dump_context(0, _for_workers(_module_variables.state))

    def published(self, function: Callable[..., Any]) -> _native.Code | None:
        """Returns None if the function is to be pickled with the arguments, as a lambda or closure is when it is used for the first time."""
        known = self._functions.get(id(function))
        if known is not None and known.captured is not None and (known.code is None or known.captured.is_current()):
            if not known.captured.is_self_contained or known.code is None:
                refresh()
            return known.code
        refresh()
        if not isinstance(function, (types.FunctionType, types.BuiltinFunctionType, type, Wrapper)):
            return None
        if known is None and not isinstance(function, Wrapper) and "<" in getattr(function, "__qualname__", "<"):
            return self._remember(function, None, None)
        captured = Captured(function)
        return self._remember(function, captured, self._publish_function(function, captured) if captured.is_complete else None)

    def _remember(self, function: Any, captured: Captured | None, published: _native.Code | None) -> _native.Code | None:
        if len(self._functions) >= _MAX_FUNCTIONS:
            self._functions.clear()
        reference = weakref.ref(function, functools.partial(self._functions.pop, id(function)))
        self._functions[id(function)] = _Known(reference, captured and (captured if published else Captured(None)), published)
        return published

    def forget(self, is_idle: bool = False) -> None:
        """Now and then, it lets go of the mutable values, which the script may want to free."""
        if is_idle or time.monotonic() > self._forgets_at:
            self._forgets_at = time.monotonic() + _MAX_AGE_S
            listed.clear()
            for key, known in self._functions.copy().items():
                if known.captured is not None and (known.captured.mutable or known.code is None):
                    self._functions.pop(key, None)

    def _publish_function(self, function: Any, captured: Captured | None, initargs: tuple[Any, ...] | None = None) -> _native.Code:
        handles: list[Any] = []
        dumped = Dumped(function, (handles, None, []), self.publish_part, initargs)
        is_reusable = captured is not None and captured.is_complete and not captured.has_own_state
        return self._publish(dumped.data, handles or None, dumped.codes, REUSABLE if is_reusable else 0)

    def for_map(self, function: Callable[..., Any]) -> _native.Code:
        refresh(is_thorough=True)
        # Pickling takes a millisecond, and a program may map the same function in each of its steps.
        known = self.published(function) if "<" not in getattr(function, "__qualname__", "<") else None
        return known or self._publish_function(function, Captured(function) if type(function) is types.FunctionType else None)

    def initializer(self, function: Callable[..., Any], args: tuple[Any, ...]) -> _native.Code:
        """Its key is new, so the interpreters that have run it serve no other executor."""
        return self._publish_function((function, args, os.urandom(8)), None, args)

    def _publish(self, data: bytes, handles: list[Any] | None, needed: list[_native.Code], reusable: int) -> _native.Code:
        code = self._session.publish(hash_of(os.urandom(8) if handles else data) & ~1 | 2 | reusable, data, handles)
        return code.keeping(needed) if needed else code
