"""A digest that equal values share in every process, which their pickles do not."""

import copyreg
import functools
import hashlib
import inspect
from collections.abc import Iterable
from typing import Any

_FUNCTIONS = "covey._apps.function"
_COLLECTIONS = [("covey.durable", "Dict"), ("covey.durable", "Queue")]


def name_of(function: Any) -> str:
    """Leaves out the module, which is `__main__` in one run and a file's name in another."""
    while isinstance(function, functools.partial):
        function = function.func
    remote = getattr(function, "__self__", function)
    if type(remote).__module__ == _FUNCTIONS and getattr(remote, "_has_own_env", False):
        advice = "pass those values as arguments, or with bind()"
        raise TypeError(f"{remote._name} has options(env=...), which the record of a step would not compare; {advice}")
    owner = getattr(getattr(function, "__self__", None), "_name", None)  # of a covey.Function
    if isinstance(owner, str) and type(function.__self__).__module__ == _FUNCTIONS and (parameters := function.__self__._parameters):
        owner += f" {digest_of(parameters).hex()}"
    return f"{getattr(function, '__qualname__', type(function).__qualname__)} {owner if isinstance(owner, str) else ''}"


def _joined(kind: str, parts: Iterable[bytes]) -> bytes:
    whole = hashlib.sha256(kind.encode() + b"\0")
    for each in parts:
        whole.update(each)
    return whole.digest()


def digest_of(value: Any, is_exact: bool = False, opaque: tuple[str, ...] = ()) -> bytes:
    """The order in a dict or set does not count. Raises TypeError for what cannot be pickled, and RecursionError for a cycle.

    With `is_exact`, the module of a function and the object of a method count. Stored workflows have digests without them. Of an object
    from one of the `opaque` packages, only the type counts.
    """
    kind, of_part = type(value), functools.partial(digest_of, is_exact=is_exact, opaque=opaque)
    if opaque and kind.__module__.partition(".")[0] in opaque:
        return _joined("opaque", [kind.__name__.encode()])
    if kind in (bytes, bytearray):
        return _joined("bytes", [value])
    if kind is str:
        return _joined("str", [value.encode(errors="surrogatepass")])
    if value is None or kind in (bool, int, float, complex):
        return _joined(kind.__name__, [(hex(value) if kind is int else repr(value)).encode()])
    if kind in (list, tuple):
        return _joined(kind.__name__, map(of_part, value))
    if kind is dict or isinstance(value, set | frozenset):
        return _joined(kind.__name__, sorted(map(of_part, value.items() if kind is dict else value)))
    if callable(value) and hasattr(value, "__qualname__"):
        origin = [of_part(getattr(value, "__module__", None)), of_part(value.__self__ if inspect.ismethod(value) else None)] if is_exact else []
        return _joined("name", [name_of(value).encode(), *origin])
    if (kind.__module__, kind.__name__) in _COLLECTIONS:  # without the identity of its directory, which its pickle has
        recipe = (copyreg.__newobj__, (kind,), {name: each for name, each in vars(value).items() if name != "_identity"}, None, None)  # type: ignore[attr-defined]
    else:
        recipe = copyreg.dispatch_table[kind](value) if kind in copyreg.dispatch_table else value.__reduce_ex__(4)
    if isinstance(recipe, str):
        return _joined("name", [recipe.encode()])
    items: list[list[Any]] = [list(each or ()) for each in recipe[3:5]]
    return _joined("object", map(of_part, [*recipe[:3], *items]))
