"""Turns a function and its arguments into a call."""

import pickle
from collections.abc import Callable
from typing import Any

from . import _globals, _libraries, _native, _pickling, _set_order, _sharing
from ._code import Published
from ._future import Future
from ._objects import Ref
from ._options import DEFAULT, Options
from ._pickling import PROTOCOL, Links
from ._protocol import ATOMS
from ._session import Session, kept

_are_atoms = ATOMS.issuperset


class _ValueOf:
    """An object that is an argument by itself arrives as its value."""

    def __init__(self, ref: Ref[Any]) -> None:
        self._ref = ref

    def __reduce__(self) -> tuple[Any, ...]:
        needed = _pickling.links_of_pickle("an object")[2]
        assert needed is not None
        needed.append(self._ref._blob)
        return Ref.get, (self._ref,)


def dump_call(
    session: Session | None,
    target: Any,
    args: tuple[Any, ...],
    kwargs: dict[str, Any],
    retry_on: tuple[Any, ...] = (),
    sets_globals: bool = True,
) -> tuple[bytes, Links | None]:
    """`target` is a function, a class or the name of a method. None stands for a function that is published.

    With a session, large arguments become its objects. Without `sets_globals`, the receiver's globals and classes stay as they are.
    """
    links: Links | None = None
    if not kwargs and not retry_on and type(target) in ATOMS and _are_atoms(map(type, args)):
        data = pickle.dumps((target, args, None, ()), PROTOCOL)
        if target is not None:
            _libraries.refresh()
    else:
        _libraries.refresh()
        args = tuple(_ValueOf(each) if type(each) is Ref else each for each in args)
        kwargs = {name: _ValueOf(each) if type(each) is Ref else each for name, each in kwargs.items()}
        links = [], [], []
        call = target, args, kwargs, retry_on
        outer = _pickling.swap_array_reducer(None if session is None else _sharing.arguments_of(session).reduce_array)
        try:
            data = _globals.dump(call, links) if sets_globals else _pickling.dump(call, links)
        finally:
            _pickling.swap_array_reducer(outer)
    if len(data) < _sharing.MIN_ARGUMENT_BYTES or session is None:
        return data, links
    links = links or ([], [], [])
    return _sharing.arguments_of(session).shorten(data, links), links


def futures_of(call: _native.Call, session: Session, options: Options) -> Any:
    """Returns its future, or a tuple of them if it has several results."""
    return tuple(Future(call.part(each), session) for each in range(options.returns)) if options.returns else Future(call, session)


def start(
    session: Session,
    options: Options,
    group: _native.Group,
    function: Callable[..., Any] | Published,
    args: tuple[Any, ...],
    kwargs: dict[str, Any],
    initializer: _native.Code | None = None,
) -> _native.Call:
    if type(function) is Published and function.instances:
        function = function.for_arguments(args)
    code = session.code.code_of(function)
    data, links = dump_call(session, function if code is None else None, args, kwargs, options.retry_on)
    if links is not None and (links[2] or _set_order.may_have_sets(data)):  # large arguments are in objects
        _set_order.check(function.function if type(function) is Published else function, args, kwargs)
    return session.native.call(options.native, group, code, session.code.context(), initializer, data, links)


def _first(values: list[Any]) -> Any:
    return values[0]


def _future_of_value(value: Any) -> Future[Any]:
    """Returns a future in place of one whose result is only in the process that has pickled it."""
    session = kept()
    return Future(start(session, DEFAULT.updated({"retries": 0}), session.calls, _first, ([value],), {}), session)


Future._from_value = _future_of_value
