"""Arguments, results and exceptions as pickles or JSON."""

import base64
import dataclasses
import hashlib
import hmac
import inspect
import io
import json
import os
import pickle
import sys
import types
import typing
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from .._devices import load_storage
from .._running import pickle_exception
from .loading import main_name

MAX_BYTES = 64 << 20
MAX_BODY_BYTES = MAX_BYTES * 4 // 3 + (1 << 20)


def sign(key: str, *fields: str) -> str:
    """The key itself is never sent, so whoever else listens at a port cannot learn it."""
    digest = hmac.new(key.encode(), digestmod=hashlib.sha256)
    for each in fields:
        digest.update(f"{len(each)}:{each}".encode(errors="replace"))
    return digest.hexdigest()


def is_same_secret(given: object, wanted: str) -> bool:
    return isinstance(given, str) and hmac.compare_digest(given.encode(errors="replace"), wanted.encode(errors="replace"))


def _dump(value: object, what: str) -> bytes:
    data = pickle.dumps(value, 5)
    if len(data) > MAX_BYTES:
        raise ValueError(f"{what} must not exceed 64 MiB; pass large data through a volume")
    return data


def dump_pickle(value: object, what: str) -> str:
    return base64.b64encode(_dump(value, what)).decode()


class _Unpickler(pickle.Unpickler):
    """A script's classes are in `__main__` where it runs, and in a module with its name in a replica."""

    senders_main = ""

    def find_class(self, module: str, name: str) -> Any:
        if (module, name) == ("torch.storage", "_load_from_bytes"):
            return load_storage
        if module == "__main__":
            if self.senders_main not in sys.modules:
                raise pickle.UnpicklingError(f"{name} is defined only in the caller's script; move it to the app's file")
            module = self.senders_main
        elif module not in sys.modules and module == main_name():
            module = "__main__"
        return super().find_class(module, name)


def _load(data: bytes, senders_main: str) -> Any:
    reader = _Unpickler(io.BytesIO(data))
    reader.senders_main = senders_main
    return reader.load()


def load_pickle(text: str, senders_main: str = "") -> Any:
    return _load(base64.b64decode(text), senders_main)


def dump_stored(value: object, what: str) -> bytes:
    """Returns a value of covey.durable: the name of this process's script, a zero byte, and a pickle."""
    return os.fsencode(main_name()) + b"\0" + _dump(value, what)


def load_stored(data: bytes) -> Any:
    name, _, pickled = data.partition(b"\0")
    script = os.fsdecode(name)
    return _load(pickled, script if script in sys.modules and script != main_name() else "__main__")


def dump_exception(exception: BaseException) -> str:
    """Returns an empty text if it cannot be pickled."""
    return pickle_exception(exception, lambda form: dump_pickle(form, "an exception"), load_pickle) or ""


def _plain(value: Any) -> Any:
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if hasattr(value, "tolist"):  # arrays and their scalars
        return value.tolist()
    raise TypeError(f"{type(value).__name__} has no JSON form")


def dump_json(value: object) -> bytes:
    return json.dumps(value, default=_plain, allow_nan=False).encode()


def hints_of(target: Any) -> dict[str, Any]:
    """Leaves out those that name what only type checkers import."""
    hints: dict[str, Any] = {}
    module = sys.modules.get(target.__module__)
    for name, hint in getattr(target, "__annotations__", {}).items():
        try:
            hints |= typing.get_type_hints(types.SimpleNamespace(__annotations__={name: hint}), vars(module) if module else {})
        except (NameError, AttributeError, TypeError):
            continue
    return hints


def convert(value: Any, hint: Any, where: str) -> Any:
    """Makes a JSON value fit an annotation, or raises TypeError. Other annotations than these accept any value."""
    kind, parts = typing.get_origin(hint) or hint, typing.get_args(hint)
    if kind in (typing.Union, types.UnionType):
        for each in parts:
            try:
                return convert(value, each, where)
            except TypeError:
                continue
    elif kind in (str, int, float, bool, type(None)):
        if type(value) is kind or (kind is float and type(value) is int and abs(value) <= sys.float_info.max):
            return float(value) if kind is float else value
    elif kind in (list, Sequence, tuple):
        is_fixed = kind is tuple and bool(parts) and parts[-1] is not ...
        if isinstance(value, list) and (not is_fixed or len(value) == len(parts)):
            hints = parts if is_fixed else (parts or (Any,))[:1] * len(value)
            items = [convert(each, part, f"{where}[{index}]") for index, (each, part) in enumerate(zip(value, hints, strict=True))]
            return tuple(items) if kind is tuple else items
    elif kind in (dict, Mapping):
        if isinstance(value, dict):
            key_hint, item_hint = parts if len(parts) == 2 else (Any, Any)
            return {from_text(key, key_hint, where): convert(each, item_hint, f"{where}[{key!r}]") for key, each in value.items()}
    elif isinstance(kind, type) and dataclasses.is_dataclass(kind):
        if isinstance(value, dict):
            fields = {name: each for base in reversed(kind.__mro__) for name, each in hints_of(base).items()}
            return kind(**{name: convert(each, fields.get(name), f"{where}.{name}") for name, each in value.items()})
    else:
        return value
    raise TypeError(f"{where} must be {hint.__name__ if type(hint) is type else hint}, not {json.dumps(value)[:80]}")


def from_text(text: str, hint: Any, where: str) -> Any:
    """Converts a value of a URL's query, or a key of a JSON object: it is text if that fits, and otherwise JSON."""
    try:
        return convert(text, hint, where)
    except TypeError as error:
        try:
            return convert(json.loads(text), hint, where)
        except ValueError:
            raise error from None


def from_query(texts: Sequence[str], hint: Any, where: str) -> Any:
    """Converts all values of one key of a URL's query. Only a list or tuple takes several."""
    choices = typing.get_args(hint) if typing.get_origin(hint) in (typing.Union, types.UnionType) else (hint,)
    listed = next((each for each in choices if (typing.get_origin(each) or each) in (list, Sequence, tuple)), None)
    if len(texts) == 1:
        try:
            return from_text(texts[0], hint, where)
        except TypeError:
            if listed is None:
                raise
    if listed is None:
        raise TypeError(f"{where} is given {len(texts)} times, but is no list")
    is_tuple, parts = (typing.get_origin(listed) or listed) is tuple, typing.get_args(listed)
    if not is_tuple or not parts or parts[-1] is ...:
        parts = (parts or (Any,))[:1] * len(texts)
    if len(parts) != len(texts):
        raise TypeError(f"{where} must have {len(parts)} values, not {len(texts)}")
    items = [from_text(each, part, f"{where}[{index}]") for index, (each, part) in enumerate(zip(texts, parts, strict=True))]
    return tuple(items) if is_tuple else items


class Parameters:
    """Checks the arguments of one function. A batched method takes one item of its list."""

    def __init__(self, function: Callable[..., Any], is_batched: bool) -> None:
        self._signature = inspect.signature(function)
        self._hints = hints_of(function)
        if is_batched:
            self._hints = {name: (typing.get_args(hint) or (Any,))[0] for name, hint in self._hints.items()}

    def bind(
        self, args: Sequence[Any], kwargs: Mapping[str, Any], read: Callable[[Any, Any, str], Any] | None
    ) -> tuple[tuple[Any, ...], dict[str, Any]]:
        """Raises TypeError. `read` converts each argument by its annotation."""
        bound = self._signature.bind(*args, **kwargs)
        for name, value in bound.arguments.items() if read else ():
            assert read is not None
            kind, hint = self._signature.parameters[name].kind, self._hints.get(name)
            if kind is inspect.Parameter.VAR_POSITIONAL:
                bound.arguments[name] = tuple(read(each, hint, name) for each in value)
            elif kind is inspect.Parameter.VAR_KEYWORD:
                bound.arguments[name] = {key: read(each, hint, key) for key, each in value.items()}
            else:
                bound.arguments[name] = read(value, hint, name)
        return bound.args, bound.kwargs
