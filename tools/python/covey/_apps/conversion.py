"""A function's annotations, by which pydantic converts the JSON of callers. Web endpoints use them too."""

import collections.abc
import copy
import dataclasses
import functools
import inspect
import json
import types
import typing
from collections.abc import Callable, Mapping, Sequence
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
        self.parameters = [each.replace(annotation=hints.get(each.name, each.empty)) for each in signature.parameters.values()]
        result = hints.get("return", signature.empty)
        self.yields = (typing.get_origin(result) or result) in _STREAMS
        self.result = _without_arrays(_item_of(result) if self.yields else result)
        self._signature = signature.replace(parameters=self.parameters, return_annotation=signature.empty)

    @functools.cached_property
    def _of_arguments(self) -> Any:
        def bound(*args: Any, **kwargs: Any) -> Any:
            return args, kwargs

        bound.__signature__ = self._signature  # type: ignore[attr-defined]
        bound.__annotations__ = {each.name: each.annotation for each in self.parameters if each.annotation is not each.empty}
        return pydantic.TypeAdapter(bound, config={"arbitrary_types_allowed": True}) if (pydantic := find_pydantic()) else None

    @functools.cached_property
    def _of_result(self) -> Any:
        return pydantic.TypeAdapter(self.result) if not _is_json(self.result) and (pydantic := find_pydantic()) else None

    def bind_json(self, given: Sequence[Any]) -> tuple[tuple[Any, ...], dict[str, Any]]:
        """Returns the arguments of a call by name. Raises Unfit."""
        for each in self.parameters:
            if any(type(mark).__name__ in _OF_REQUESTS for mark in (each.default, *getattr(each.annotation, "__metadata__", ()))):
                raise Unfit(f"{each.name} comes from a web request, so call the function at its URL")
        try:
            names = list(self._signature.bind(*given).arguments)
        except TypeError as error:
            raise Unfit(str(error)) from None
        if self._of_arguments is None:
            if unknown := [each.annotation for each in self.parameters if each.name in names and not _is_json(each.annotation)]:
                raise Unfit(f"converting JSON to {unknown[0]} needs pydantic 2; add it to the image, or install covey[web]")
            return tuple(copy.deepcopy(given)), {}  # each attempt may change its arguments
        try:
            args, kwargs = self._of_arguments.validate_json(json.dumps(given))
        except find_pydantic().ValidationError as error:
            raise Unfit(describe_errors(error.errors(), dict(enumerate(names)))) from None
        return args, kwargs

    def shape(self, value: Any) -> Any:
        """Returns only what the annotation declares of a result, or of one item of a generator."""
        if (adapter := self._of_result) is None:
            return plain(value)
        return adapter.dump_python(adapter.validate_python(plain(value), from_attributes=True), mode="json", by_alias=True)


def find_pydantic() -> Any:
    """Returns None unless version 2 or a later one is installed."""
    try:
        import pydantic
    except ImportError:
        return None
    return pydantic if hasattr(pydantic, "TypeAdapter") else None


def describe_errors(errors: Sequence[Any], names: Mapping[Any, str]) -> str:
    """`names` has those of the arguments that pydantic knows by their position."""
    places = [[names.get(first, first) for first in each["loc"][:1]] + list(each["loc"][1:]) for each in errors[:10]]
    return "; ".join(f"{'.'.join(map(str, place))}: {each['msg']}" for place, each in zip(places, errors, strict=False))
