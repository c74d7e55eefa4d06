"""Runs a class as a stage of a C++ dataset. The batches come and go as Arrow IPC streams in shared arrays."""

import datetime
import importlib
import inspect
import itertools
import math
import numbers
from collections.abc import Mapping
from typing import Any

import numpy

from . import _foreign

try:
    import pyarrow
    from pyarrow import compute, types
except ImportError as missing:
    raise ImportError(f"a stage of a dataset needs pyarrow; run pip install pyarrow ({missing})") from None

_TIMES = (datetime.date, datetime.time, datetime.timedelta)


def _without_tensor(value: Any) -> Any:
    """Returns a tensor of PyTorch as an array of NumPy, which has no bfloat16."""
    if not hasattr(value, "detach"):
        return value
    tensor = value.detach().cpu()
    return (tensor.float() if str(tensor.dtype) == "torch.bfloat16" else tensor).numpy()


def _lists(matrix: Any) -> Any:
    """Each row becomes a list of a fixed size. Parquet has no such list of the size 0."""
    matrix = numpy.asanyarray(matrix)
    lists = pyarrow.array(matrix.reshape(-1) if numpy.ma.isMaskedArray(matrix) else numpy.asarray(matrix).reshape(-1))
    for axis in reversed(range(1, matrix.ndim)):
        if matrix.shape[axis] > 0:
            lists = pyarrow.FixedSizeListArray.from_arrays(lists, matrix.shape[axis])
        else:
            lists = pyarrow.ListArray.from_arrays(numpy.zeros(math.prod(matrix.shape[:axis]) + 1, numpy.int32), lists)
    return lists


def _is_matrix(cell: Any) -> bool:
    """True for what pyarrow does not take as one value."""
    return hasattr(cell, "detach") or getattr(cell, "ndim", 1) > 1


def _cell(value: Any) -> Any:
    value = _without_tensor(value)
    dimensions = getattr(value, "ndim", 1)
    return [_cell(each) for each in value] if dimensions > 1 else value[()] if dimensions == 0 else value


def _has_objects(values: Any) -> bool:
    return isinstance(values, (list, tuple)) or str(getattr(values, "dtype", "")) == "object"


def _kind_of(value: Any) -> str:
    if isinstance(value, (datetime.datetime, datetime.time)):
        name = "times" if isinstance(value, datetime.datetime) else "times of day"
        return f"local {name}" if value.tzinfo is None else f"{name} with a zone"
    return "dates" if isinstance(value, datetime.date) else "durations" if isinstance(value, datetime.timedelta) else "numbers"


def _check_times(key: str, values: Any, is_nested: bool = False) -> None:
    """pyarrow gives all values the kind of the first time, which drops a time of day or a zone, and counts a number from 1970."""
    classes = set(map(type, values))
    if any(issubclass(each, dict) for each in classes):
        structs = [each for each in values if isinstance(each, dict)]
        for member in dict.fromkeys(itertools.chain.from_iterable(structs)):
            _check_times(f"{key}.{member}", [each.get(member) for each in structs], True)
    if any(issubclass(each, (list, tuple)) for each in classes):
        _check_times(key, list(itertools.chain.from_iterable(each for each in values if isinstance(each, (list, tuple)))), True)
    if not any(issubclass(each, _TIMES) for each in classes):
        return
    present = (each for each in values if type(each).__name__ != "NaTType" and not (isinstance(each, float) and math.isnan(each)))
    kinds = {_kind_of(each) for each in present if isinstance(each, (*_TIMES, numbers.Real))}
    if len(kinds & {"dates", "local times", "times with a zone"}) > 1:
        raise TypeError(f"the column {key!r} mixes dates, local times or times with a zone; return one kind")
    if "times of day with a zone" in kinds:
        raise TypeError(f"the column {key!r} has times of day with a zone, which Arrow drops; return datetimes, or times without a zone")
    if "numbers" in kinds and len(kinds) > 1:
        raise TypeError(f"the column {key!r} mixes times and numbers, and 0 would become 1970; return None for a missing value")
    if is_nested and _has_nanoseconds(values):
        raise TypeError(f"the column {key!r} has nanoseconds within lists or dicts, which pyarrow drops; return a pyarrow array")


def _has_nanoseconds(values: Any) -> bool:
    """True for times of pandas that have more digits than Python's."""
    times = (each for each in values if isinstance(each, _TIMES) and type(each).__name__ != "NaTType")
    return any(getattr(each, "nanosecond", 0) or getattr(each, "nanoseconds", 0) for each in times)


def _objects(key: str, values: Any) -> Any:
    """Returns Python's objects in a form that pyarrow converts without a loss."""
    _check_times(key, values)
    if _has_nanoseconds(values):
        times = importlib.import_module("pandas").Series(list(values))
        if _has_objects(times):
            raise TypeError(f"the column {key!r} has nanoseconds in several zones, which pyarrow drops; convert them to one zone")
        return times.array
    return [_cell(each) for each in values] if any(map(_is_matrix, values)) else values


def _check_periods(key: str, values: Any) -> None:
    if str(getattr(values, "dtype", "")).startswith("period["):
        raise TypeError(f"the column {key!r} has periods, which would become integers; call to_timestamp(), or convert them to text")


def _column(key: str, values: Any) -> Any:
    if isinstance(values, (Mapping, set, frozenset)):  # pyarrow would take the keys
        raise TypeError(f"the column {key!r} is a {type(values).__name__}; return a list, a series, or a data frame without to_dict()")
    _check_periods(key, values)
    if isinstance(values, (str, bytes)):  # pyarrow would make a row of each character
        raise TypeError(f"the column {key!r} is one {type(values).__name__} value; return a list with a value for each row")
    values = _without_tensor(values)
    if getattr(values, "ndim", 1) > 1:
        return _lists(values)
    if getattr(getattr(values, "dtype", None), "kind", "") in ("S", "U") and hasattr(values, "flags"):
        return pyarrow.array(values.tolist(), "binary" if values.dtype.kind == "S" else "string")  # pyarrow stops at a NUL
    return _objects(key, values) if _has_objects(values) else values


def _paired_by_index(result: Mapping[str, Any]) -> dict[str, Any]:
    """Orders the series of pandas as pandas.DataFrame(result) does, and adds the columns of their index."""
    series = {key: each for key, each in result.items() if hasattr(each, "iloc") and each.ndim == 1}
    if not series:
        return dict(result)
    first, index = next((key, each.index) for key, each in series.items())
    for key, each in series.items():
        if not each.index.equals(index) and not (index.is_unique and each.index.is_unique and set(each.index) == set(index)):
            cause = f"the series {first!r} and {key!r} have different indexes, by which pandas pairs their values"
            raise TypeError(f"{cause}; call to_numpy() to pair them by position, or return a data frame")
    frame = importlib.import_module("pandas").DataFrame(series)
    columns = {**result, **{key: frame[key] for key in series}}
    return {**_index_columns(frame.index, columns), **columns}


def _index_columns(index: Any, columns: Any) -> dict[str, Any]:
    """An index is data, unless it is unnamed integers or a column has its values already."""
    found = {}
    for position, name in enumerate(index.names):
        values = index.get_level_values(position)
        if name is None and (values.dtype.kind in "iu" or len(values) == 0):
            continue
        label = name if name is not None else "index" if index.nlevels == 1 else f"level_{position}"
        if label not in columns:
            found[label] = values
        elif not values.equals(importlib.import_module("pandas").Index(columns[label])):
            raise TypeError(f"the index {label!r} differs from the column of that name; rename one, or drop the index")
    return found


def _from_pandas(frame: Any) -> Any:
    added = _index_columns(frame.index, frame)
    frame = frame.reset_index(drop=True)
    for position, (label, values) in enumerate(added.items()):
        frame.insert(position, label, values)
    for position, label in enumerate(frame.columns):
        _check_periods(label, cells := frame.iloc[:, position])
        if _has_objects(cells) and (changed := _objects(label, cells)) is not cells:
            frame.isetitem(position, cells.map(_cell) if isinstance(changed, list) else changed)
    return pyarrow.Table.from_pandas(frame, preserve_index=False)


def _table(result: Any, name: str, schema: Any) -> Any:
    if isinstance(result, (pyarrow.RecordBatch, pyarrow.Table)):
        return result
    if isinstance(result, Mapping):
        # Without its type, pyarrow takes a dict for a struct.
        maps = {field.name: field.type for field in schema or () if types.is_map(field.type)}
        columns = _paired_by_index(result)
        return pyarrow.table({key: pyarrow.array(each, maps[key]) if key in maps else _column(key, each) for key, each in columns.items()})
    if type(result).__module__.partition(".")[0] == "pandas" and hasattr(result, "columns"):
        return _from_pandas(result)
    if hasattr(result, "__arrow_c_stream__") and hasattr(result, "columns"):
        return pyarrow.table(result)
    raise TypeError(f"{name} has returned a {type(result).__name__}; return a record batch, a table, a data frame or a dict of columns")


def _members_lost(own: Any, declared: Any) -> list[str]:
    """Returns the members of structs that a cast would drop without an error."""
    if types.is_struct(own) and types.is_struct(declared):
        known = {each.name: each.type for each in declared}
        inner = [f"{each.name}.{name}" for each in own if each.name in known for name in _members_lost(each.type, known[each.name])]
        return [each.name for each in own if each.name not in known] + inner
    return _members_lost(own.field(0).type, declared.field(0).type) if own.num_fields == declared.num_fields == 1 else []


def _check_cast(values: Any, cast: Any) -> None:
    """Raises for the changes that pyarrow's safe casts allow. The rounding to a narrower float is taken as meant."""
    own, declared = values.type, cast.type
    if types.is_dictionary(own) or types.is_dictionary(declared):
        _check_cast(*(each.dictionary_decode() if types.is_dictionary(each.type) else each for each in (values, cast)))
    elif types.is_struct(own) and types.is_struct(declared):
        members = {field.name: member for field, member in zip(declared, cast.flatten(), strict=True)}
        for field, member in zip(own, values.flatten(), strict=True):
            _check_cast(member, members[field.name])
    elif types.is_map(own) and types.is_map(declared):
        _check_cast(*(each.cast(pyarrow.list_(each.type.field(0))) for each in (values, cast)))
    elif hasattr(values, "value_lengths") and hasattr(cast, "value_lengths") and not types.is_map(own):
        _check_cast(values.flatten(), cast.flatten())
    elif values.null_count == len(values):
        return
    elif types.is_timestamp(own) and types.is_timestamp(declared) and (own.tz is None) != (declared.tz is None):
        change = "take its local time for UTC" if own.tz is None else "drop its zone"
        raise pyarrow.ArrowInvalid(f"that would change the value {values.drop_null()[0]}, and {change}; return times of the declared kind")
    elif types.is_timestamp(own) and types.is_time(declared):
        raise pyarrow.ArrowInvalid(f"that would change the value {values.drop_null()[0]}, and drop its date")
    elif types.is_floating(declared) and (types.is_floating(own) or types.is_integer(own)):
        given, after = (each.cast(pyarrow.float64(), safe=False) for each in (values, cast))
        is_changed = compute.not_equal(given, after)
        if types.is_floating(own):
            is_changed = compute.and_(is_changed, compute.is_inf(after))
        if len(changed := values.filter(is_changed)) > 0:
            raise pyarrow.ArrowInvalid(f"that would change the value {changed[0]}")
    elif (
        (types.is_boolean(declared) and (types.is_integer(own) or types.is_floating(own)))
        or (types.is_date(declared) and types.is_timestamp(own))
        or (types.is_decimal(declared) and types.is_floating(own))
    ):
        back = cast.cast(pyarrow.string()) if types.is_decimal(declared) else cast  # the direct way can miss the nearest float
        back = back.cast(pyarrow.timestamp(own.unit)) if types.is_date(declared) else back.cast(own)
        given = compute.local_timestamp(values) if types.is_date(declared) else values
        if not back.equals(given):
            changed = next(each for each, after in zip(given, back, strict=True) if each != after)
            raise pyarrow.ArrowInvalid(f"that would change the value {changed}")


def _with_schema(rows: Any, schema: Any, name: str) -> Any:
    if len(rows) == 0:
        return schema.empty_table()
    if lost := _members_lost(pyarrow.struct(rows.schema), pyarrow.struct(schema)):
        raise TypeError(f"{name} has returned {lost[0]!r}, which its output_schema lacks; add it there, or leave it out")
    columns = []
    for field in schema:
        if field.name not in rows.schema.names:
            raise TypeError(f"{name} has not returned {field.name!r}, which its output_schema has; return None in place of its values")
        values = rows[field.name]
        try:
            columns.append(pyarrow.nulls(len(rows), field.type) if values.null_count == len(rows) else values.cast(field.type))
            if values.null_count < len(rows) and values.type != field.type:
                _check_cast(values.combine_chunks(), columns[-1].combine_chunks())
        except pyarrow.ArrowException as error:
            raise TypeError(f"{name} has returned {values.type} for {field.name!r}, where its output_schema has {field.type}: {error}") from None
    return pyarrow.table(columns, names=schema.names)


class Stage:
    """What python::stage constructs."""

    def __init__(self, name: str, *args: Any) -> None:
        self._name = name
        factory, method = _foreign.resolve(name), "__call__"
        if not isinstance(factory, type):
            owner, _, method = name.rpartition(".")
            factory = _foreign.resolve(owner) if owner else None
        if not isinstance(factory, type):
            raise TypeError(f"{name} is neither a class nor a method of one")
        if not any(method in vars(each) for each in factory.__mro__):
            raise TypeError(f"{name} has no method __call__; add one, or name another as in {name}.predict")
        instance = factory(*_foreign.convert_arguments(factory, name, list(args)))
        self._method = getattr(instance, method)
        declared = getattr(instance, "output_schema", None)  # a language model may have a JSON schema under that name
        self._schema = declared if isinstance(declared, pyarrow.Schema) else None

    def apply(self, stream: Any) -> Any:
        result = self._method(pyarrow.ipc.open_stream(pyarrow.py_buffer(stream)).read_next_batch())
        return self._encode_later(result) if inspect.iscoroutine(result) else self._encode(result)

    async def _encode_later(self, result: Any) -> Any:
        return self._encode(await result)

    def _encode(self, result: Any) -> Any:
        rows, sink = _table(result, self._name, self._schema), pyarrow.BufferOutputStream()
        if self._schema is not None:
            rows = _with_schema(rows, self._schema, self._name)
        with pyarrow.ipc.new_stream(sink, rows.schema) as writer:
            writer.write(rows)
        return numpy.frombuffer(sink.getvalue(), numpy.uint8)
