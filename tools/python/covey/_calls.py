"""Turns a function and its arguments into a call."""

import operator
import pickle
from collections.abc import Callable
from typing import Any

from . import _code, _native, _pickling, _proxy, _sharing
from ._draws import ArgumentPickler
from ._exceptions import Reduced
from ._future import Future
from ._globals import Dumped
from ._objects import Ref
from ._options import DEFAULT, Options
from ._pickling import PROTOCOL, Links
from ._protocol import ATOMS
from ._session import Session, is_interpreter, kept

_are_atoms = ATOMS.issuperset


def dump_call(
    session: Session | None,
    target: Any,
    args: tuple[Any, ...],
    kwargs: dict[str, Any],
    retry_on: tuple[Any, ...] = (),
    sets_globals: bool = True,
    is_refreshed: bool = False,
    is_constructor: bool = False,
) -> tuple[bytes, Links | None, list[_native.Code]]:
    """`target` is a function, a class or the name of a method. None stands for a function that is published.

    With a session, large arguments become its objects, and large globals the codes that it returns. A constructor, which may run
    again, has its globals itself. Without `sets_globals`, the receiver's globals and classes stay as they are.
    """
    links: Links | None = None
    codes: list[_native.Code] = []
    is_plain = not kwargs and not retry_on and type(target) in ATOMS and _are_atoms(map(type, args))
    if not is_refreshed and (target is not None or not is_plain):
        _code.refresh()
    if is_plain:
        data = pickle.dumps((target, args, None, ()), PROTOCOL)
    else:
        # An object that is an argument by itself arrives as its value.
        links = [], [], [each._blob for each in (*args, *kwargs.values()) if type(each) is Ref]
        args = tuple(Reduced(Ref.get, (each,)) if type(each) is Ref else each for each in args)
        kwargs = {name: Reduced(Ref.get, (each,)) if type(each) is Ref else each for name, each in kwargs.items()}
        call = target, args, kwargs, retry_on
        outer, _pickling.state.reduce_array = _pickling.state.reduce_array, _sharing.arguments_of(session).reduce_array if session else None
        try:
            dumped = Dumped(call, links, None if session is None or is_constructor else session.code.publish_part) if sets_globals else None
            data, codes = (dumped.data, dumped.codes) if dumped else (_pickling.dump(call, links, ArgumentPickler), [])
        finally:
            _pickling.state.reduce_array = outer
    if len(data) < _sharing.MIN_ARGUMENT_BYTES or session is None:
        return data, links, codes
    links = links or ([], [], [])
    return _sharing.arguments_of(session).shorten(data, links), links, codes


def prepare(session: Session, target: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> tuple[_native.Code, bytes, Links | None]:
    """Returns the context, pickle and links for a generator function, or for a method of that name."""
    data, links, codes = dump_call(session, target, args, kwargs, sets_globals=type(target) is not str or not is_interpreter())
    context = session.code.context()
    return context.keeping(codes) if codes else context, data, links


def futures_of(call: _native.Call, session: Session, options: Options) -> Any:
    """Returns its future, or a tuple of them if it has several results."""
    return tuple(Future(call.part(each), session) for each in range(options.returns)) if options.returns else Future(call, session)


def start(
    session: Session,
    options: Options,
    group: _native.Group,
    function: Callable[..., Any] | _native.Code,
    args: tuple[Any, ...],
    kwargs: dict[str, Any],
    initializer: _native.Code | None = None,
    scope: int | _native.Code = 0,
) -> _native.Call:
    """In place of a scope's number, it takes the context that the call is to have."""
    is_published = type(function) in (_native.Code, _proxy.Code)
    code: Any = function if is_published else session.code.published(function)  # type: ignore[arg-type]
    data, links, codes = dump_call(session, function if code is None else None, args, kwargs, options.retry_on, is_refreshed=code is None)
    context = session.code.context(scope) if isinstance(scope, int) else scope
    return session.native.call(options.native, group, code, context.keeping(codes) if codes else context, initializer, data, links)


def _future_of_value(value: Any) -> Future[Any]:
    """Returns a future in place of one whose result is only in the process that has pickled it."""
    session = kept()
    return Future(start(session, DEFAULT.updated({"retries": 0}), session.calls, operator.getitem, ([value], 0), {}), session)


Future._from_value = _future_of_value
