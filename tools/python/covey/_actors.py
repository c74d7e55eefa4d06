"""Remote classes, and the handles of their instances."""

import builtins
import contextlib
import functools
import inspect
import os
import pickle
import sys
import time
import types
from collections.abc import Callable
from typing import Any, Generic, NamedTuple, TypeVar

from . import _channel, _code, _kept, _native, _pickling, _session
from ._calls import dump_call, futures_of, prepare
from ._code import Wrapper
from ._exceptions import ActorNotFoundError, NameTakenError, ShutdownError
from ._future import finish
from ._options import FOR_ACTORS, FOR_METHODS, Options
from ._streams import Stream

T = TypeVar("T")
M = TypeVar("M", bound="Method")
H = TypeVar("H", bound="Handle[Any]")
_MAX_ROUNDS = 100
_SUPER = "_covey_super"


class Description(NamedTuple):
    """What each handle knows of an actor."""

    title: str
    methods: dict[str, bool]  # whether each is a generator
    identity: str  # which a restart keeps
    max_concurrency: int  # 0: none was given
    is_concurrent: bool
    retries: int | None
    name: str
    held: str  # its resources
    gang: str
    visible_gpus: str = ""  # the option of its gang


def is_generator(function: Any) -> bool:
    return any(
        test(each) for each in (function, inspect.unwrap(function)) for test in (inspect.isgeneratorfunction, inspect.isasyncgenfunction)
    )


def _describe(kind: type, options: Options, gang: str) -> Description:
    methods = {name: each for name, each in inspect.getmembers(kind, callable) if not name.startswith("_") or name == "__call__"}
    plain = [inner for each in methods.values() for inner in (each, inspect.unwrap(each))]
    is_async = any(inspect.iscoroutinefunction(each) or inspect.isasyncgenfunction(each) for each in plain)
    limit = options.max_concurrency
    generators = {name: is_generator(each) for name, each in methods.items()}
    is_concurrent, given = limit > 1 or (is_async and not limit), options.given
    identity, name = os.urandom(16).hex(), given.get("name") or ""
    return Description(kind.__qualname__, generators, identity, limit, is_concurrent, given.get("retries"), name, options.held, gang)


def _super(*args: Any) -> Any:
    """`super`, for the methods of a class whose name stands for an ActorClass."""
    if args:
        return builtins.super(args[0].__wrapped__ if isinstance(args[0], ActorClass) else args[0], *args[1:])
    frame = sys._getframe(1)
    return builtins.super(frame.f_locals["__class__"], frame.f_locals[frame.f_code.co_varnames[0]])


def _allow_named_super(kind: type) -> None:
    """`super(Name, self)` takes only a real class, so the methods that may contain it get `_super` instead."""
    for member in vars(kind).values():
        parts = [getattr(member, name) for name in ("fget", "fset", "fdel")] if isinstance(member, property) else [member]
        for part in parts:
            function = getattr(part, "__func__", None) if isinstance(part, (classmethod, staticmethod)) else part
            function = inspect.unwrap(function) if isinstance(function, types.FunctionType) else None
            if not isinstance(function, types.FunctionType):
                continue
            code = function.__code__
            if "super" in code.co_names and kind.__name__ in (*code.co_names, *code.co_freevars):
                function.__globals__[_SUPER] = _super
                function.__code__ = code.replace(co_names=tuple(_SUPER if each == "super" else each for each in code.co_names))


@functools.lru_cache(maxsize=1024)
def method_options(title: str, name: str, retries: int | None) -> Options:
    return Options({"retries": retries}, FOR_METHODS, "a method", f"{title}.{name}")


class Method:
    """An attribute of a `Handle`."""

    def __init__(self, owner: Any, name: str, options: Options) -> None:
        self._owner, self._name, self._options = owner, name, options

    def options(self: M, **options: float | None) -> M:  # noqa: PYI019
        """Returns the same method with `timeout`, `time_limit`, `retries` or `returns`; see `covey.remote`."""
        return type(self)(self._owner, self._name, self._options.updated(options))

    def __call__(self, *args: Any, **kwargs: Any) -> None:
        raise TypeError(f"call a method of an actor, pool or gang with {self._name}.remote(...)")


class Handle(Generic[M]):
    """An actor, pool or gang, whose attributes are the public methods of its class."""

    _description: Description
    _method: Callable[..., M]  # takes its name
    _stop: Callable[..., None]
    _kill: Callable[..., None]

    def __getattr__(self, name: str) -> M:
        if (name.startswith("_") and name != "__call__") or name not in self._description.methods:
            raise AttributeError(f"the actor has no method {name!r}")
        return self._method(name)

    def __setattr__(self, name: str, value: Any) -> None:
        if not name.startswith("_"):
            place = f"{self._description.title}.{name}"
            raise AttributeError(f"assigning {place} on a handle would not change the actor; call a method that sets it")
        super().__setattr__(name, value)

    def __dir__(self) -> list[str]:
        return list(self._description.methods)

    def __enter__(self: H) -> H:  # noqa: PYI019
        return self

    def __exit__(self, kind: type[BaseException] | None, *rest: object) -> None:
        self._stop() if kind is None else self._kill()

    def __repr__(self) -> str:
        return f"<covey.{type(self).__name__} of {self._description.title}>"


class ActorMethod(Method):
    """A method of an actor, as its handle gives it."""

    def remote(self, /, *args: Any, **kwargs: Any) -> Any:
        """Starts a call, with arguments as for a remote function. Returns a Future, or a Stream if the method is a generator."""
        actor = self._owner
        session, description = actor._session, actor._description
        session.require_workers()
        options, target = self._options.native, (actor._native, description.is_concurrent, *prepare(session, self._name, args, kwargs))
        if description.methods[self._name] and not self._options.returns:
            return Stream(session.native.generate(options, *target), session)
        return futures_of(session.native.call_method(options, session.actor_calls, *target), session, self._options)


class ActorHandle(Handle[ActorMethod], _pickling.Uncopied, Generic[T]):
    """Refers to an instance in a process of its own, whose public methods start in the order of their calls through this handle.

    It can be passed to tasks and actors, also while the constructor runs. The handles of one actor are equal. An actor without a name ends
    with its last handle.

    Examples:
        >>> counter = covey.remote(collections.Counter).remote("aab")
        >>> counter.most_common.remote(1).result()
        [('a', 2)]
    """

    _follows_creation = False  # of another handle

    def __init__(self, native: _native.Actor, description: Description, session: _session.Session) -> None:
        self._native, self._description, self._session = native, description, session

    def _method(self, name: str) -> ActorMethod:
        return ActorMethod(self, name, method_options(self._description.title, name, self._description.retries))

    def _stop(self) -> None:
        finish(self._session.native.stop(self._native), self._session, frees_worker=True)

    def _kill(self) -> None:
        session, identity = self._session, self._description.identity
        while self._follows_creation and not self._native.creation.wait(0.1, True):  # only its creator can cancel that
            finish(session.native.kill_everywhere(identity), session)
        finish(session.native.kill(self._native, identity), session, frees_worker=True)

    def __reduce__(self) -> tuple[Any, ...]:
        _pickling.links_of_pickle("an actor")
        creation = self._native.creation
        if not creation.is_done() and (source := creation.input()) is not None:
            shared = source.share()
            finish(shared.creation, self._session)
            return _follow_actor, (_pickling.write_handle(shared, "an actor"), self._description)
        finish(creation, self._session, frees_worker=True)
        return _read_actor, (_pickling.write_handle(self._native, "an actor"), self._description)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, ActorHandle):
            return NotImplemented
        return self._description.identity == other._description.identity

    def __hash__(self) -> int:
        return hash(self._description.identity)


def _read_actor(index: int, description: Description) -> ActorHandle[Any]:
    actor: ActorHandle[Any] = ActorHandle(_pickling.read_handle(index), description, _session.kept())
    if _channel.is_in_plain_task():
        _kept.new_handles[id(actor)] = actor
    return actor


def _follow_actor(index: int, description: Description) -> ActorHandle[Any]:
    """Loads a handle that was sent before its constructor had returned."""
    actor = _read_actor(index, description)
    with contextlib.suppress(ShutdownError):  # which its calls raise too
        creation = actor._native.follow()
        creation.dismiss_failure()  # its creator reports that
        actor._native, actor._follows_creation = creation.as_actor(), True
    return actor


class ActorClass(Wrapper, Generic[T]):
    """A class with `@covey.remote`. Calling it makes an ordinary instance."""

    def __init__(self, kind: type[T], options: Options, original: "ActorClass[T] | None" = None) -> None:
        own = {name: getattr(kind, name) for name in ("__module__", "__name__", "__qualname__", "__doc__")}
        vars(self).update(own, __wrapped__=kind, _options=options, _derived_from=original)
        if original is None:
            _allow_named_super(kind)

    def __call__(self, /, *args: Any, **kwargs: Any) -> T:
        return self.__wrapped__(*args, **kwargs)  # type: ignore[no-any-return]

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        return getattr(self.__wrapped__, name)  # methods read class attributes through the class's name

    def __setattr__(self, name: str, value: Any) -> None:
        if name.startswith("__") and name.endswith("__"):
            vars(self)[name] = value
        else:
            setattr(self.__wrapped__, name, value)

    def __subclasscheck__(self, subclass: Any) -> bool:
        return issubclass(subclass.__wrapped__ if isinstance(subclass, ActorClass) else subclass, self.__wrapped__)

    def __mro_entries__(self, bases: object) -> tuple[type, ...]:
        return (self.__wrapped__,)

    def __instancecheck__(self, instance: object) -> bool:
        return isinstance(instance, self.__wrapped__)

    def options(self, **options: Any) -> "ActorClass[T]":
        """Returns the same class with other options; see `covey.remote`."""
        return super().options(**options)  # type: ignore[no-any-return]

    def remote(self, /, *args: Any, **kwargs: Any) -> ActorHandle[T]:
        """Starts an actor. Its calls raise what its constructor raises. With a name, this waits for the constructor.

        Args:
            args, kwargs: Those of the constructor, as for a remote function.

        Raises:
            NameTakenError: Another actor has its name.

        Examples:
            >>> numbers = covey.remote(list).remote([2, 1])
            >>> numbers.pop.remote().result()
            1
        """
        session = _session.kept()
        description, data, links = dump_constructor(session, self, args, kwargs)
        native = session.native.spawn(
            self._options.native, description.identity, pickle.dumps(description, _pickling.PROTOCOL), data, links
        )
        actor: ActorHandle[T] = ActorHandle(native, description, session)
        if description.name:
            try:
                finish(native.creation, session, frees_worker=True)
            except KeyboardInterrupt:
                session.native.kill(native, description.identity)
                raise
        return actor


def dump_constructor(
    session: _session.Session, kind: ActorClass[Any], args: tuple[Any, ...], kwargs: dict[str, Any], gang: str = "", visible_gpus: str = ""
) -> tuple[Description, bytes, _pickling.Links | None]:
    may_outlive_caller = kind._options.given.get("name") or kind._options.given.get("restarts")
    _code.refresh(is_thorough=True)
    data, links, _ = dump_call(None if may_outlive_caller else session, kind._original, args, kwargs, is_constructor=True)
    description = _describe(kind.__wrapped__, kind._options, gang)._replace(visible_gpus=visible_gpus)
    return description, pickle.dumps((description, session.code.pickled_context(), data), _pickling.PROTOCOL), links


def actor_class_of(kind: ActorClass[T] | type[T], what: str, without: tuple[str, ...] = ()) -> ActorClass[T]:
    """Makes a class remote unless it is, and checks that it has none of these options."""
    if not isinstance(kind, (ActorClass, type)):
        raise TypeError(f"{what} needs a class, not {kind!r}")
    remote = kind if isinstance(kind, ActorClass) else ActorClass(kind, Options({}, FOR_ACTORS, "an actor", kind.__name__))
    for name in without:
        if remote._options.given.get(name):
            raise ValueError(f"the actors of {what} cannot have the option {name}")
    return remote


def get_or_create(kind: ActorClass[T], /, *args: Any, **kwargs: Any) -> ActorHandle[T]:
    """Returns the actor with the class's option `name`, and starts it if there is none. Of several callers at once, one starts it.

    Args:
        kind: A remote class with a name.
        args, kwargs: Those of the constructor, if it runs.

    Raises:
        NameTakenError: An actor of another class has the name.

    Examples:
        >>> seen = covey.remote(set).options(name="seen")
        >>> covey.get_or_create(seen, [1]).copy.remote().result(), covey.get_or_create(seen, [2]).copy.remote().result()
        ({1}, {1})
    """
    name = kind._options.given.get("name") if isinstance(kind, ActorClass) else None
    if not name:
        raise ValueError("get_or_create needs a remote class with the option name, as in Counter.options(name=...)")
    for _ in range(_MAX_ROUNDS):
        try:
            found = get_actor(name)
        except ActorNotFoundError:
            try:
                return kind.remote(*args, **kwargs)
            except NameTakenError:
                time.sleep(0.05)
                continue
        if found._description.title != kind.__wrapped__.__qualname__:
            raise NameTakenError(f"the actor {name!r} is a {found._description.title}, not a {kind.__name__}", "name_taken")
        return found
    raise NameTakenError(f"an actor has the name {name!r}, and cannot be found", "name_taken")


def get_actor(name: str) -> ActorHandle[Any]:
    """Returns the actor that was started with a name.

    Args:
        name: Its option `name`.

    Raises:
        ActorNotFoundError: There is none. That is also a LookupError.

    Examples:
        >>> actor = covey.remote(list).options(name="numbers").remote([1])
        >>> covey.get_actor("numbers").pop.remote().result()
        1
    """
    session = _session.kept()
    found = finish(session.native.find(name), session, frees_worker=True)
    if found is None:
        raise ActorNotFoundError(f"no actor has the name {name!r}")
    return ActorHandle(found[1][0], pickle.loads(found[0]), session)


def stop(actor: Handle[Any]) -> None:
    """Waits for the earlier calls through a handle, and ends the actor for all handles, with the programs that it has started.

    Args:
        actor: Its handle, or a pool or gang. Its name and resources are free when this returns.

    Examples:
        >>> actor = covey.remote(list).remote()
        >>> covey.stop(actor)
        >>> actor.pop.remote().exception().code
        'actor_lost'
    """
    actor._stop()


def kill(actor: Handle[Any]) -> None:
    """Ends an actor at once, with the programs that it has started. It does not restart, and its unfinished calls raise ActorLostError.

    A process that other actors share is not killed. The actor's methods are then stopped as by `cancel`, and the script is warned.

    Args:
        actor: Its handle, or a pool or gang. Its name and resources are free when this returns.

    Examples:
        >>> event = covey.remote(threading.Event).remote()
        >>> waiting = event.wait.remote()
        >>> covey.kill(event)
        >>> waiting.exception().code
        'actor_lost'
    """
    actor._kill()
