"""Makes JSON and the texts of a URL fit a function's annotations. pydantic converts the types that this file does not know."""

import contextlib
import dataclasses
import datetime
import enum
import inspect
import json
import sys
import types
import typing
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any

from .public_errors import Unfit, public_text
from .values import dump_json

_SCALARS = (str, int, float, bool, type(None))
_UNIONS = (typing.Union, types.UnionType)
_LISTS = (list, Sequence, Iterable, Collection, tuple, set, frozenset)
_ALWAYS_CONVERTED = (*_SCALARS, *_UNIONS, list, Sequence, tuple, dict, Mapping)
_TIMES = (datetime.datetime, datetime.date, datetime.time)
_adapters: dict[int, tuple[Any, Any]] = {}  # by the id of an annotation, which each keeps alive
_fields: dict[type, dict[str, Any]] = {}


def hints_of(target: Any) -> dict[str, Any]:
    """Leaves out those that name what only type checkers import."""
    hints: dict[str, Any] = {}
    module = sys.modules.get(target.__module__)
    for name, hint in getattr(target, "__annotations__", {}).items():
        try:
            hints |= typing.get_type_hints(types.SimpleNamespace(__annotations__={name: hint}), vars(module) if module else {}, None, True)
        except (NameError, AttributeError, TypeError):
            continue
    return hints


def _fields_of(kind: type) -> dict[str, Any]:
    if kind not in _fields:
        _fields[kind] = {name: each for base in reversed(kind.__mro__) for name, each in hints_of(base).items()}
    return _fields[kind]


def _adapter_of(hint: Any) -> Any:
    """Returns None if this Python has no pydantic 2, or that cannot convert it."""
    if id(hint) not in _adapters:
        try:
            adapter = __import__("pydantic").TypeAdapter(hint)
        except Exception:  # noqa: BLE001
            adapter = None
        _adapters[id(hint)] = hint, adapter
    return _adapters[id(hint)][1]


def _validate(value: Any, adapter: Any, where: str) -> Any:
    try:
        return adapter.validate_json(json.dumps(value))
    except sys.modules["pydantic"].ValidationError as error:
        problems = []
        for each in error.errors()[:10]:
            cause = each.get("ctx", {}).get("error")  # a validator's own exception
            problems.append(
                f"{'.'.join([where, *map(str, each['loc'])])}: {public_text(cause) if isinstance(cause, Exception) else each['msg']}"
            )
        raise Unfit("; ".join(problems)) from error


def _split(hint: Any) -> tuple[Any, tuple[Any, ...]]:
    while hasattr(hint, "__supertype__"):  # NewType
        hint = hint.__supertype__
    return typing.get_origin(hint) or hint, typing.get_args(hint)


def _bare(hint: Any) -> Any:
    return typing.get_args(hint)[0] if typing.get_origin(hint) is typing.Annotated else hint


def _is_list(hint: Any) -> bool:
    kind, parts = _split(_bare(hint))
    return any(map(_is_list, parts)) if kind in _UNIONS else kind in _LISTS


def _is_any(kind: Any) -> bool:
    return kind is None or kind is Any or kind is object or isinstance(kind, typing.TypeVar)


def _is_class(kind: Any, test: Callable[[Any], bool]) -> bool:
    return isinstance(kind, type) and test(kind)


def _is_parsed(kind: Any) -> bool:
    """Returns whether `_parse` makes it from one text or number."""
    if not isinstance(kind, type):
        return kind is typing.Literal
    return kind in _TIMES or issubclass(kind, enum.Enum) or kind.__module__.partition(".")[0] in ("uuid", "decimal", "pathlib")


def _parse(value: Any, kind: Any, parts: tuple[Any, ...], where: str) -> Any:
    if kind is typing.Literal or issubclass(kind, enum.Enum):
        choices = [(each.value if isinstance(each, enum.Enum) else each, each) for each in parts or kind.__members__.values()]
        for form, each in choices:
            if form == value and isinstance(form, bool) == isinstance(value, bool):
                return each
        if kind is not typing.Literal and issubclass(kind, enum.Flag) and type(value) is int:
            with contextlib.suppress(ValueError):
                return kind(value)
        raise Unfit(f"{where} must be one of {', '.join(repr(form) for form, _ in choices)}, not {json.dumps(value)[:80]}")
    try:
        if kind.__module__ == "decimal":
            if type(value) in (str, int, float) and (number := kind(str(value))).is_finite():
                return number
        elif isinstance(value, str):
            return kind.fromisoformat(value.replace("Z", "+00:00")) if kind in _TIMES else kind(value)
    except (ValueError, ArithmeticError):
        pass
    raise Unfit(f"{where} must be a {kind.__name__}, not {json.dumps(value)[:80]}")


def _decimals_in(whole: Any, kind: type) -> set[Any]:
    found: set[Any] = set()
    seen: set[int] = set()
    unvisited = [whole]
    while unvisited:
        if type(value := unvisited.pop()) in _SCALARS or id(value) in seen:
            continue
        seen.add(id(value))
        if isinstance(value, kind):
            found.add(value)
        elif isinstance(value, dict | list | tuple | set | frozenset):
            items = value.values() if isinstance(value, dict) else value
            unvisited += () if set(map(type, items)).issubset(_SCALARS) else items
        elif dataclasses.is_dataclass(value):
            unvisited += [getattr(value, each.name, None) for each in dataclasses.fields(value)]
        elif hasattr(type(value), "model_validate"):
            unvisited += vars(value).values()
    return found


def check_decimals(converted: Any, text: str | bytes) -> None:
    """Raises Unfit if a Decimal was made from a number of this JSON that has lost digits as a float."""
    if not text or (decimal := sys.modules.get("decimal")) is None or not (found := _decimals_in(converted, decimal.Decimal)):
        return
    exact = decimal.Decimal

    def check(digits: str) -> None:
        sent, kept = exact(digits), exact(repr(float(digits)))
        if kept not in found or sent == kept:
            return
        if sent != exact(format(float(digits), f".{len(sent.as_tuple().digits)}g")):  # a client may print a float with any precision
            raise Unfit(f"the number {digits[:80]} would be rounded to {kept}; send an exact Decimal as a text")

    json.loads(text, parse_float=check)


def _unconverted(hint: Any, seen: set[type]) -> Iterator[Any]:
    """Yields the parts of an annotation for which `convert` passes the value on as it is."""
    kind, parts = _split(hint)
    if _is_class(kind, dataclasses.is_dataclass):
        parts = () if kind in seen else tuple(_fields_of(kind).get(each.name, each.type) for each in dataclasses.fields(kind))
        seen.add(kind)
    elif kind is typing.Annotated:
        parts = () if _adapter_of(hint) else parts[:1]
    elif kind not in (*_UNIONS, *_LISTS, dict, Mapping):
        if isinstance(hint, str) or not (_is_any(kind) or kind is ... or kind in _SCALARS or _is_parsed(kind) or _adapter_of(hint)):
            yield hint
        return
    for each in parts:
        yield from _unconverted(each, seen)


def _is_always_converted(kind: Any) -> bool:
    return kind in _ALWAYS_CONVERTED or _is_class(kind, dataclasses.is_dataclass)


def _has_constraints(hint: Any) -> bool:
    """For `Annotated`: returns whether pydantic acts on its metadata."""
    return any(
        hasattr(each, "__get_pydantic_core_schema__") or base.__module__.partition(".")[0] in ("pydantic", "annotated_types")
        for each in hint.__metadata__
        for base in type(each).__mro__
    ) and bool(_adapter_of(hint))


def _meets_constraints(value: Any, hint: Any) -> bool:
    """For `Annotated`: returns whether its metadata neither refuses nor changes the value."""
    if not _has_constraints(hint):
        return True
    try:
        plain = _adapter_of(_bare(hint))
        return bool(_validate(value, _adapter_of(hint), "") == (_validate(value, plain, "") if plain else value))
    except Unfit:
        return False


def _satisfies_typed_dict(value: dict[str, Any], kind: Any) -> bool:
    for name in kind.__annotations__:
        hint = _fields_of(kind).get(name)
        if name in value:
            if not _satisfies(value[name], hint):
                return False
        elif (mark := getattr(_split(_bare(hint))[0], "_name", "")) == "Required" or (
            mark != "NotRequired" and name in kind.__required_keys__  # which ignores the marks in postponed annotations
        ):
            return False
    return True


def _satisfies(value: Any, hint: Any) -> bool:
    """Returns whether a JSON value has this type as it is."""
    kind, parts = _split(hint)
    if _is_any(kind):
        return True
    if kind is typing.Annotated:
        return _satisfies(value, parts[0]) and _meets_constraints(value, hint)
    if kind is typing.Literal:
        return any(type(each) is type(value) and each == value for each in parts)
    if kind in _UNIONS or getattr(kind, "_name", "") in ("Required", "NotRequired", "ReadOnly"):
        return any(_satisfies(value, each) for each in parts)
    if type(kind).__name__ == "TypeAliasType":
        return _satisfies(value, kind.__value__[parts] if parts else kind.__value__)
    if hasattr(kind, "__required_keys__"):
        return isinstance(value, dict) and _satisfies_typed_dict(value, kind)
    if kind in (*_SCALARS, complex):
        return type(value) in ((int, float) if kind in (float, complex) else (kind,))
    try:
        if not isinstance(value, kind):
            return False
    except TypeError:
        return False
    if isinstance(value, dict) and len(parts) == 2:
        return all(_satisfies(key, parts[0]) and _satisfies(each, parts[1]) for key, each in value.items())
    return not parts or not isinstance(value, Iterable) or all(_satisfies(each, parts[0]) for each in value)


def convert(value: Any, hint: Any, where: str, fits: bool = False) -> Any:
    """Makes a JSON value fit an annotation, or raises Unfit. A dataclass may raise its own exceptions.

    Only dataclasses and `_ALWAYS_CONVERTED` change a value that satisfies the annotation. `fits` says that it satisfies an enclosing union.
    """
    kind, parts = _split(hint)
    if _is_any(kind):
        return value
    if typing.get_origin(hint) is typing.Annotated:
        if fits or not _has_constraints(hint) or _satisfies(value, hint):
            return convert(value, parts[0], where, fits)
    elif not _is_always_converted(typing.get_origin(hint) or hint) and (fits or _satisfies(value, hint)):
        return value
    if kind in _UNIONS:
        fits = fits or _satisfies(value, hint)
        failures = []
        for each in parts:
            try:
                return convert(value, each, where, fits)
            except TypeError as error:
                failures += [error] if each is not type(None) and each not in _SCALARS else []
        if len(parts) == 2 and type(None) in parts and failures:
            raise failures[0]
    elif kind in _SCALARS:
        if type(value) is kind or (kind is float and type(value) is int and abs(value) <= sys.float_info.max):
            return float(value) if kind is float else value
    elif kind in _LISTS:
        is_fixed = kind is tuple and bool(parts) and parts[-1] is not ...
        if isinstance(value, list) and (not is_fixed or len(value) == len(parts)):
            hints = parts if is_fixed else (parts or (Any,))[:1] * len(value)
            fits = fits and kind is not tuple
            items = [convert(each, part, f"{where}[{index}]", fits) for index, (each, part) in enumerate(zip(value, hints, strict=True))]
            return kind(items) if kind in (tuple, set, frozenset) else items
    elif kind in (dict, Mapping):
        if isinstance(value, dict):
            key_hint, item_hint = parts if len(parts) == 2 else (Any, Any)
            return {
                from_text(key, key_hint, where, fits): convert(each, item_hint, f"{where}[{key!r}]", fits) for key, each in value.items()
            }
    elif _is_class(kind, dataclasses.is_dataclass):
        if isinstance(value, dict):
            _bound(inspect.signature(kind), (), value, f"{where}: ")
            return kind(**{name: convert(each, _fields_of(kind).get(name), f"{where}.{name}") for name, each in value.items()})
    elif _is_parsed(kind):
        return _parse(value, kind, parts, where)
    elif adapter := _adapter_of(hint):
        return _validate(value, adapter, where)
    else:
        return convert(value, parts[0], where) if kind is typing.Annotated else value
    raise Unfit(f"{where} must be {hint.__name__ if type(hint) is type else hint}, not {json.dumps(value)[:80]}")


def _bound(signature: inspect.Signature, args: Sequence[Any], kwargs: Mapping[str, Any], where: str = "") -> inspect.BoundArguments:
    try:
        return signature.bind(*args, **kwargs)
    except TypeError as error:
        raise Unfit(f"{where}{error}") from None


def from_text(text: str, hint: Any, where: str, fits: bool = False) -> Any:
    """Converts a value of a URL's query, or a key of a JSON object: it is text if that fits, and otherwise JSON."""
    try:
        return convert(text, hint, where, fits)
    except TypeError as error:
        try:
            value = convert(json.loads(text), hint, where)
        except ValueError:
            raise error from None
    check_decimals(value, text)
    return value


def from_query(texts: Sequence[str], hint: Any, where: str) -> Any:
    """Converts all values of one key of a URL's query. Only a list, tuple or set takes several."""
    if typing.get_origin(hint) is typing.Annotated:
        value = from_query(texts, typing.get_args(hint)[0], where)
        return convert(json.loads(dump_json(value)), hint, where) if _has_constraints(hint) else value
    choices = typing.get_args(hint) if typing.get_origin(hint) in _UNIONS else (hint,)
    listed = min(filter(_is_list, choices), key=lambda each: _split(_bare(each))[0] not in _ALWAYS_CONVERTED, default=None)
    if len(texts) == 1:
        try:
            return from_text(texts[0], hint, where)
        except TypeError:
            if listed is None:
                raise
    if listed is None:
        raise Unfit(f"{where} is given {len(texts)} times, but is no list")
    kind, parts = _split(listed)
    if kind not in _LISTS:
        return from_query(texts, listed if kind is typing.Annotated else next(filter(_is_list, parts)), where)
    if kind is not tuple or not parts or parts[-1] is ...:
        parts = (parts or (Any,))[:1] * len(texts)
    if len(parts) != len(texts):
        raise Unfit(f"{where} must have {len(parts)} values, not {len(texts)}")
    items = [from_text(each, part, f"{where}[{index}]") for index, (each, part) in enumerate(zip(texts, parts, strict=True))]
    return kind(items) if kind in (tuple, set, frozenset) else items


def _is_record(kind: type) -> bool:
    return issubclass(kind, Mapping) or dataclasses.is_dataclass(kind) or hasattr(kind, "model_validate")


def _marker_of(parameter: inspect.Parameter, hint: Any) -> str:
    """Returns the name of FastAPI's class in its default or annotation, such as Query or Depends, or an empty text."""
    marks = (parameter.default, *getattr(hint, "__metadata__", ()))
    return next((type(each).__name__ for each in marks if type(each).__module__ == "fastapi.params"), "")


class Parameters:
    """Checks the arguments of one function. A batched method takes one item of its list."""

    def __init__(self, function: Callable[..., Any], is_batched: bool) -> None:
        self._signature = inspect.signature(function)
        self._hints = hints_of(function)
        if is_batched:
            self._hints = {name: (typing.get_args(_bare(hint)) or (Any,))[0] for name, hint in self._hints.items()}
        required = [
            name for name, each in self._signature.parameters.items() if each.default is each.empty and each.kind != each.VAR_KEYWORD
        ]
        records = [name for name in required if _is_class(_split(self._hints.get(name))[0], _is_record)]
        self.names = set(self._signature.parameters)
        self.of_body = records[0] if len(records) == 1 else None  # the parameter that a request's whole body can be

    def check_for_web(self) -> None:
        for name, each in self._signature.parameters.items():
            if (marker := _marker_of(each, self._hints.get(name))) in ("Depends", "Security"):
                raise TypeError(f"nothing would run the {marker} of {name}; return a FastAPI app from a function with asgi=True")

    def doubts(self, is_final: bool) -> Iterator[str]:
        """Names the parameters that would not get their type. Only a replica can tell that a name in an annotation stays undefined."""
        for name, each in self._signature.parameters.items():
            hint = self._hints.get(name, None if each.annotation is each.empty else str(each.annotation))
            if each.annotation is each.empty and (type(each.default) in (bool, int, float) or _is_parsed(type(each.default))):
                yield f"gets {name} from a URL's query as text; annotate it as {type(each.default).__name__}"
            if (marker := _marker_of(each, hint)) not in ("", "Query", "Body"):
                yield f"gets {name} from the query or the body, and not as FastAPI's {marker}; use asgi=True"
            for part in _unconverted(hint, set()):
                if is_final or not isinstance(part, str):
                    shown = getattr(part, "__name__", part)
                    yield f"cannot convert {name} to {shown}, so it gets plain JSON or text; use a type that pydantic converts"

    def bind(
        self, args: Sequence[Any], kwargs: Mapping[str, Any], read: Callable[[Any, Any, str], Any] | None
    ) -> tuple[tuple[Any, ...], dict[str, Any]]:
        """Raises TypeError. `read` converts each argument by its annotation."""
        bound = _bound(self._signature, args, kwargs) if read else self._signature.bind(*args, **kwargs)
        for name, value in bound.arguments.items() if read else ():
            assert read is not None
            kind, hint = self._signature.parameters[name].kind, self._hints.get(name)
            if kind is inspect.Parameter.VAR_POSITIONAL:
                bound.arguments[name] = tuple(read(each, hint, name) for each in value)
            elif kind is inspect.Parameter.VAR_KEYWORD:
                bound.arguments[name] = {key: read(each, hint, key) for key, each in value.items()}
            else:
                bound.arguments[name] = read(value, hint, name)
        for name, each in self._signature.parameters.items() if read else ():
            if name not in bound.arguments and _marker_of(each, None) and hasattr(each.default, "is_required"):
                if each.default.is_required():
                    raise Unfit(f"missing a required argument: {name!r}")
                bound.arguments[name] = each.default.get_default(call_default_factory=True)
        return bound.args, bound.kwargs
