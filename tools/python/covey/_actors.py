"""Remote classes, and the handles of their instances."""

import functools
import inspect
import os
import pickle
import threading
from collections.abc import Generator
from typing import Any, Generic, TypeVar

from . import _modules, _native, _pickling, _session
from ._calls import dump_call
from ._code import Wrapper, is_importable, look_up
from ._errors import Error
from ._future import Future, Outcome, finish
from ._options import FOR_METHODS, Options
from ._streams import Stream

T = TypeVar("T")
# Whether each method is a generator, by name.
Methods = dict[str, bool]
# An actor's class name, its methods, and a random identity that a restart keeps.
Description = tuple[str, Methods, bytes]

DESCRIBE = ""  # the name by which an actor is asked for its Description
_DEFAULT = Options({}, FOR_METHODS, "a method")


class _Running(threading.local):
    """The actor that has this thread."""

    instance: Any = None
    number = 0
    name: str | None = None
    description: Description = "", {}, b""


running = _Running()


class _OwnCall(Future[Any]):
    """An actor's call of itself, which starts only after the current method."""

    identity = b""

    def _refuse_to_wait(self) -> None:
        if running.description[2] == self.identity and not self._call.is_done():
            raise Error("an actor waits for a call of itself, which cannot start before this method ends", "deadlock_suspected")

    def _wait(self, timeout: float | None) -> Outcome:
        self._refuse_to_wait()
        return super()._wait(timeout)

    def __await__(self) -> Generator[Any, None, Any]:
        self._refuse_to_wait()
        return super().__await__()


def is_generator(function: Any) -> bool:
    return any(
        test(each) for each in (function, inspect.unwrap(function)) for test in (inspect.isgeneratorfunction, inspect.isasyncgenfunction)
    )


def methods_of(kind: type) -> Methods:
    return {name: is_generator(each) for name, each in inspect.getmembers(kind, callable) if not name.startswith("_") or name == "__call__"}


class ActorMethod:
    """`actor.method.remote(...)` returns a Future, or a Stream if the method is a generator."""

    def __init__(self, actor: "ActorHandle[Any]", name: str, options: Options = _DEFAULT) -> None:
        self._actor, self._name, self._options = actor, name, options

    def remote(self, /, *args: Any, **kwargs: Any) -> Any:
        actor = self._actor
        session = actor._session
        data, links = dump_call(self._name, args, kwargs)
        options, modules = self._options.native, session.code.modules()
        _, methods, identity = actor._description
        if methods.get(self._name):
            return Stream(session.native.generate(options, actor._native, modules, data, links), session)
        call = session.native.call_method(options, session.actor_calls, actor._native, modules, data, links)
        if identity != running.description[2]:
            return Future(call, session)
        own = _OwnCall(call, session)
        own.identity = identity
        return own

    def options(self, *, timeout: float | None = None) -> "ActorMethod":
        return ActorMethod(self._actor, self._name, self._options.updated({"timeout": timeout}))

    def __call__(self, *args: Any, **kwargs: Any) -> None:
        raise TypeError(f"call a method of an actor with {self._name}.remote(...)")


class ActorHandle(Generic[T]):
    """Refers to an instance in a worker, whose public methods run one at a time, in the order of their calls through this handle.

    It can be passed to tasks and actors. An actor without a name ends with its last handle.
    """

    def __init__(self, native: _native.Actor, description: Description, session: _session.Session) -> None:
        self._native, self._description, self._session = native, description, session

    def __getattr__(self, name: str) -> ActorMethod:
        if name.startswith("_") and name != "__call__" or name not in self._description[1]:
            raise AttributeError(f"the actor has no method {name!r}")
        return ActorMethod(self, name)

    def __dir__(self) -> list[str]:
        return list(self._description[1])

    def _wait_for_constructor(self) -> None:
        creation = self._native.creation
        creation.wait(None, True)
        finish(creation, self._session)

    def __reduce__(self) -> tuple[Any, ...]:
        _pickling.links_of_pickle("an actor")
        self._wait_for_constructor()
        return _read_actor, (_pickling.write_handle(self._native, "an actor"), self._description)

    def __copy__(self) -> "ActorHandle[T]":
        return self

    def __deepcopy__(self, memo: object) -> "ActorHandle[T]":
        return self

    def __repr__(self) -> str:
        return f"<covey actor {self._description[0]}>"


def _read_actor(index: int, description: Description) -> ActorHandle[Any]:
    return ActorHandle(_pickling.read_handle(index), description, _session.kept())


class ActorClass(Wrapper, Generic[T]):
    """A class with `@covey.remote`. Calling it makes an ordinary instance."""

    def __init__(self, kind: type[T], options: Options, original: "ActorClass[T] | None" = None) -> None:
        functools.update_wrapper(self, kind, updated=())
        self._options = options
        self._original = original or self  # the one that has the name in the module

    def __call__(self, /, *args: Any, **kwargs: Any) -> T:
        return self.__wrapped__(*args, **kwargs)  # type: ignore[no-any-return]

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        return getattr(self.__wrapped__, name)  # methods read class attributes through the class's name

    def __mro_entries__(self, bases: object) -> tuple[type, ...]:
        return (self.__wrapped__,)

    def __instancecheck__(self, instance: object) -> bool:
        return isinstance(instance, self.__wrapped__)

    def options(self, **options: Any) -> "ActorClass[T]":
        """Returns the same class with other options; see `covey.remote`."""
        return ActorClass(self.__wrapped__, self._options.updated(options), self._original)

    def remote(self, /, *args: Any, **kwargs: Any) -> ActorHandle[T]:
        """Starts an actor. Its calls raise what its constructor raises. With a name, this waits for the constructor."""
        session = _session.kept()
        data, links = dump_call(self._original, args, kwargs)
        description = self.__wrapped__.__qualname__, methods_of(self.__wrapped__), os.urandom(16)
        name = self._options.given.get("name")
        data = pickle.dumps((_modules.listing(), name, description, data), _pickling.PROTOCOL)  # a restart may outlive this process
        native = session.native.spawn(self._options.native, data, links)
        actor: ActorHandle[T] = ActorHandle(native, description, session)
        if name:
            actor._wait_for_constructor()
        return actor

    def __reduce__(self) -> tuple[Any, ...]:
        kind = self.__wrapped__
        if is_importable(self, kind):
            return look_up, (kind.__module__, kind.__qualname__)
        if self._original is not self:
            return functools.partial(ActorClass.options, self._original, **self._options.given), ()
        return ActorClass, (kind, self._options)


def get_actor(name: str) -> ActorHandle[Any]:
    """Returns the actor with this name. Raises LookupError if there is none."""
    session = _session.kept()
    call = session.native.find(name)
    call.wait(None, True)
    found = finish(call, session)
    if found is None:
        raise LookupError(f"no actor has the name {name!r}")
    unknown: ActorHandle[Any] = ActorHandle(found[1][0], (name, {}, b"?"), session)
    if running.name == name:
        return ActorHandle(unknown._native, running.description, session)
    return ActorHandle(unknown._native, ActorMethod(unknown, DESCRIBE).remote().result(), session)


def stop(actor: ActorHandle[Any]) -> None:
    """Waits for the earlier calls through this handle, and ends the actor for all handles. Its name becomes free."""
    call = actor._session.native.stop(actor._native)
    call.wait(None, True)
    finish(call, actor._session)
