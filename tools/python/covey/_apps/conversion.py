"""A function's annotations, by which pydantic converts the JSON of callers. Web endpoints use them too."""

import collections.abc
import copy
import dataclasses
import functools
import inspect
import json
import sys
import types
import typing
from collections.abc import Callable, Sequence
from typing import Any

_STREAMS = [getattr(collections.abc, prefix + each) for prefix in ("", "Async") for each in ("Iterator", "Iterable", "Generator")]
_SCALARS = (str, int, float, bool, type(None))
_UNIONS = (typing.Union, types.UnionType)
_OF_REQUESTS = ("Depends", "Security", "Header", "Cookie")


class Unfit(TypeError):
    """The arguments do not fit. The text is meant for the caller."""


def plain(value: Any) -> Any:
    """Returns a copy of its containers in which arrays are lists, and each Series is a dict."""
    if type(value) in (list, tuple):
        return type(value)(value if set(map(type, value)).issubset(_SCALARS) else map(plain, value))
    if isinstance(value, dict):
        return {plain(key): plain(each) for key, each in value.items()}
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        value = copy.copy(value)
        for each in dataclasses.fields(value):
            object.__setattr__(value, each.name, plain(getattr(value, each.name)))
    elif hasattr(value, "tolist"):
        if hasattr(value, "to_dict"):
            return plain(value.to_dict())
        unit = {"M": "str", "m": "timedelta64[us]"}.get(getattr(getattr(value, "dtype", None), "kind", ""))  # or times would be integers
        return (value.astype(unit) if unit else value).tolist()
    return value


def _without_arrays(hint: Any) -> Any:
    kind, parts = typing.get_origin(hint) or hint, typing.get_args(hint)
    if hasattr(kind, "tolist"):
        return Any
    if kind not in (list, tuple, dict, *_UNIONS) or (changed := tuple(map(_without_arrays, parts))) == parts:
        return hint
    return (typing.Union if kind in _UNIONS else kind)[changed]


def _is_json(hint: Any) -> bool:
    """Returns whether a JSON value can have this type as it is."""
    kind, parts = typing.get_origin(hint) or hint, typing.get_args(hint)
    has_text_keys = kind is not dict or parts[:1] in ((), (str,))
    return kind in (Any, inspect.Parameter.empty, list, dict, *_SCALARS, *_UNIONS) and has_text_keys and all(map(_is_json, parts))


def _item_of(hint: Any) -> Any:
    bare = typing.get_args(hint)[0] if typing.get_origin(hint) is typing.Annotated else hint
    return (typing.get_args(bare) or (Any,))[0]


class Types:
    """Those of one function. A batched one takes and returns one item of its lists. Raises NameError for an undefined annotation."""

    def __init__(self, function: Callable[..., Any], is_batched: bool) -> None:
        signature, hints = inspect.signature(function), typing.get_type_hints(function, include_extras=True)
        hints = {name: _item_of(each) for name, each in hints.items()} if is_batched else hints
        self.parameters = [_with_hint(each, hints.get(each.name, each.empty)) for each in signature.parameters.values()]
        result = hints.get("return", signature.empty)
        self.yields = (typing.get_origin(result) or result) in _STREAMS
        self.result = _without_arrays(_item_of(result) if self.yields else result)
        self._adapter_of = functools.cache(self._make_adapter)

    def _make_adapter(self, index: int | None) -> Any:
        """Returns None for a type that is JSON's own, if there is no pydantic."""
        hint = self.result if index is None else self.parameters[index].annotation
        hint = Any if hint is inspect.Parameter.empty else hint
        if index is not None and _is_field(default := self.parameters[index].default):
            hint = typing.Annotated[(hint, *default.metadata)] if default.metadata else hint
        try:
            from pydantic import TypeAdapter
        except ImportError:
            if index is None or _is_json(hint):
                return None
            raise Unfit(f"converting JSON to {hint} needs pydantic 2; add it to the image, or install covey[web]") from None
        return TypeAdapter(hint)

    def bind_json(self, given: Sequence[Any]) -> tuple[tuple[Any, ...], dict[str, Any]]:
        """Returns the arguments of a call by name. Raises Unfit."""
        try:
            bound = inspect.Signature(self.parameters, __validate_parameters__=False).bind(*given)
        except TypeError as error:
            raise Unfit(str(error)) from None
        for index, each in enumerate(self.parameters):
            if any(type(mark).__name__ in _OF_REQUESTS for mark in (each.default, *getattr(each.annotation, "__metadata__", ()))):
                raise Unfit(f"{each.name} comes from a web request, so call the function at its URL")
            if each.kind is each.VAR_POSITIONAL:
                bound.arguments[each.name] = [self._convert(index, value) for value in bound.arguments.get(each.name, ())]
            elif each.name in bound.arguments:
                bound.arguments[each.name] = self._convert(index, bound.arguments[each.name])
            elif _is_field(each.default):
                if each.default.is_required():
                    raise Unfit(f"missing a required argument: {each.name!r}")
                bound.arguments[each.name] = each.default.get_default(call_default_factory=True)
        bound.apply_defaults()
        return bound.args, bound.kwargs

    def _convert(self, index: int, value: Any) -> Any:
        if (adapter := self._adapter_of(index)) is None:
            return value
        try:
            return adapter.validate_json(json.dumps(value))
        except sys.modules["pydantic"].ValidationError as error:
            raise Unfit(describe_errors(error.errors(), self.parameters[index].name)) from None

    def shape(self, value: Any) -> Any:
        """Returns only what the annotation declares of a result, or of one item of a generator."""
        if _is_json(self.result) or (adapter := self._adapter_of(None)) is None:
            return plain(value)
        return adapter.dump_python(adapter.validate_python(plain(value), from_attributes=True), mode="json", by_alias=True)


def describe_errors(errors: Sequence[Any], *prefix: str) -> str:
    return "; ".join(f"{'.'.join(map(str, (*prefix, *each['loc'])))}: {each['msg']}" for each in errors[:10])


def _is_field(value: object) -> bool:
    """FastAPI's Query and Body are fields of pydantic."""
    return isinstance(value, getattr(sys.modules.get("pydantic.fields"), "FieldInfo", ()))


def _with_hint(parameter: inspect.Parameter, hint: Any) -> inspect.Parameter:
    """FastAPI takes pydantic's own Field only in an annotation."""
    if not _is_field(field := parameter.default) or type(field).__module__ != "pydantic.fields":
        return parameter.replace(annotation=hint)
    hint = typing.Annotated[(Any if hint is parameter.empty else hint, *field.metadata)] if field.metadata else hint
    default = parameter.empty if field.is_required() else field.get_default(call_default_factory=True)
    return parameter.replace(annotation=hint, default=default)
