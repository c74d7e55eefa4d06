"""Runs a class as a stage of a C++ dataset. The batches come and go as Arrow IPC streams in shared arrays."""

import datetime
import importlib
import inspect
import itertools
import math
import numbers
import warnings
from collections.abc import Mapping
from typing import Any

from . import _foreign

_TIMES = (datetime.date, datetime.time, datetime.timedelta)


def _arrow() -> Any:
    try:
        return importlib.import_module("pyarrow")
    except ImportError as error:
        raise ImportError(f"a stage of a dataset needs pyarrow; run pip install pyarrow ({error})") from None


def _without_tensor(value: Any) -> Any:
    """Returns a tensor of PyTorch as an array of NumPy, which has no bfloat16."""
    if not hasattr(value, "detach"):
        return value
    tensor = value.detach().cpu()
    return (tensor.float() if str(tensor.dtype) == "torch.bfloat16" else tensor).numpy()


def _lists(matrix: Any) -> Any:
    """Each row becomes a list of a fixed size. Parquet has no such list of the size 0."""
    import numpy

    pyarrow, matrix = _arrow(), numpy.asanyarray(matrix)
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


def _has_matrices(values: Any) -> bool:
    return _has_objects(values) and any(_is_matrix(each) for each in values)


def _kind_of(value: Any) -> str:
    if isinstance(value, (datetime.datetime, datetime.time)):
        name = "times" if isinstance(value, datetime.datetime) else "times of day"
        return f"local {name}" if value.tzinfo is None else f"{name} with a zone"
    return "dates" if isinstance(value, datetime.date) else "durations" if isinstance(value, datetime.timedelta) else "numbers"


def _check_times(key: str, values: Any, is_declared: bool) -> None:
    """pyarrow gives all values the kind of the first time, which drops a time of day or a zone, and counts a number from 1970."""
    classes = set(map(type, values))
    if any(issubclass(each, dict) for each in classes):
        structs = [each for each in values if isinstance(each, dict)]
        for member in dict.fromkeys(itertools.chain.from_iterable(structs)):
            _check_times(f"{key}.{member}", [each.get(member) for each in structs], is_declared)
    if any(issubclass(each, (list, tuple)) for each in classes):
        _check_times(key, list(itertools.chain.from_iterable(each for each in values if isinstance(each, (list, tuple)))), is_declared)
    if not any(issubclass(each, _TIMES) for each in classes):
        return
    present = (each for each in values if type(each).__name__ != "NaTType" and not (isinstance(each, float) and math.isnan(each)))
    kinds = {_kind_of(each) for each in present if isinstance(each, (*_TIMES, numbers.Real))}
    if len(kinds & {"dates", "local times", "times with a zone"}) > 1:
        raise TypeError(f"the column {key!r} mixes dates, local times or times with a zone; return one kind")
    if "times of day with a zone" in kinds:
        problem = f"the column {key!r} has times of day with a zone, which Arrow drops; return datetimes, or times without a zone"
    elif "numbers" in kinds and len(kinds) > 1:
        problem = f"the column {key!r} mixes times and numbers, which become times too, as 0 does 1970; return None for a missing value"
    else:
        return
    if is_declared:
        raise TypeError(problem)
    warnings.warn(problem, stacklevel=1)


def _column(key: str, values: Any, is_declared: bool) -> Any:
    if isinstance(values, (str, bytes)):  # pyarrow would make a row of each character
        raise TypeError(f"the column {key!r} is one {type(values).__name__} value; return a list with a value for each row")
    values = _without_tensor(values)
    if getattr(values, "ndim", 1) > 1:
        return _lists(values)
    if getattr(getattr(values, "dtype", None), "kind", "") in ("S", "U") and hasattr(values, "flags"):
        return _arrow().array(values.tolist(), "binary" if values.dtype.kind == "S" else "string")  # pyarrow stops at a NUL
    if _has_objects(values):
        _check_times(key, values, is_declared)
    return [_cell(each) for each in values] if _has_matrices(values) else values


def _check_columns(result: Mapping[str, Any], name: str) -> None:
    """pyarrow reads a dict as its keys, and a series of pandas without its index."""
    dicts = [key for key, each in result.items() if isinstance(each, Mapping)]
    if dicts and len(dicts) == len(result):
        raise TypeError(f"{name} has returned a dict for each column; return lists, or the data frame without to_dict()")
    for key in dicts:
        warnings.warn(f"the column {key!r} is a dict, so only its keys are used; return a list", stacklevel=1)
    indexes = {key: each.index for key, each in result.items() if hasattr(each, "iloc")}
    first = next(iter(indexes), "")
    for key, index in indexes.items():
        if not index.equals(indexes[first]) and set(index) == set(indexes[first]):
            cause = f"the series {first!r} and {key!r} have their indexes in different orders, and are paired by position"
            warnings.warn(f"{cause}; return pandas.DataFrame(columns) to pair them by index", stacklevel=1)


def _from_pandas(frame: Any, is_declared: bool) -> Any:
    """A named index becomes the first columns, as its values are data, unless the frame has them already."""
    named = [name for name in frame.index.names if name is not None]
    for name in named:
        if name in frame.columns and not frame[name].reset_index(drop=True).equals(frame.index.to_frame(index=False)[name]):
            warnings.warn(f"the index {name!r} of a data frame is left out, because a column has its name; rename one", stacklevel=1)
    levels = [name for name in named if name not in frame.columns]
    frame = frame.reset_index(levels) if levels else frame.copy(deep=False)
    for position in range(frame.shape[1]):
        if _has_objects(cells := frame.iloc[:, position]):
            _check_times(frame.columns[position], cells, is_declared)
        if _has_matrices(cells):
            frame.isetitem(position, cells.map(_cell))
    return _arrow().Table.from_pandas(frame, preserve_index=False)


def _table(result: Any, name: str, schema: Any) -> Any:
    pyarrow = _arrow()
    if isinstance(result, (pyarrow.RecordBatch, pyarrow.Table)):
        return result
    if isinstance(result, Mapping):
        _check_columns(result, name)
        # Without its type, pyarrow takes a dict for a struct.
        maps = {field.name: field.type for field in schema or () if pyarrow.types.is_map(field.type)}
        return pyarrow.table(
            {key: pyarrow.array(each, maps[key]) if key in maps else _column(key, each, schema is not None) for key, each in result.items()}
        )
    if type(result).__module__.partition(".")[0] == "pandas" and hasattr(result, "columns"):
        return _from_pandas(result, schema is not None)
    if hasattr(result, "__arrow_c_stream__") and hasattr(result, "columns"):
        return pyarrow.table(result)
    raise TypeError(f"{name} has returned a {type(result).__name__}; return a record batch, a table, a data frame or a dict of columns")


def _members_lost(own: Any, declared: Any) -> list[str]:
    """Returns the members of structs that a cast would drop without an error."""
    types = _arrow().types
    if types.is_struct(own) and types.is_struct(declared):
        known = {each.name: each.type for each in declared}
        inner = [f"{each.name}.{name}" for each in own if each.name in known for name in _members_lost(each.type, known[each.name])]
        return [each.name for each in own if each.name not in known] + inner
    return _members_lost(own.field(0).type, declared.field(0).type) if own.num_fields == declared.num_fields == 1 else []


def _check_cast(values: Any, cast: Any) -> None:
    """Raises for the changes that pyarrow's safe casts allow. The rounding to a narrower float is taken as meant."""
    pyarrow = _arrow()
    types, own, declared = pyarrow.types, values.type, cast.type
    compute = importlib.import_module("pyarrow.compute")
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
    pyarrow = _arrow()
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
        _arrow()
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
        self._schema = declared if isinstance(declared, _arrow().Schema) else None

    def apply(self, stream: Any) -> Any:
        pyarrow = _arrow()
        result = self._method(pyarrow.ipc.open_stream(pyarrow.py_buffer(stream)).read_next_batch())
        return self._encode_later(result) if inspect.iscoroutine(result) else self._encode(result)

    async def _encode_later(self, result: Any) -> Any:
        return self._encode(await result)

    def _encode(self, result: Any) -> Any:
        import numpy

        pyarrow = _arrow()
        rows, sink = _table(result, self._name, self._schema), pyarrow.BufferOutputStream()
        if self._schema is not None:
            rows = _with_schema(rows, self._schema, self._name)
        with pyarrow.ipc.new_stream(sink, rows.schema) as writer:
            writer.write(rows)
        return numpy.frombuffer(sink.getvalue(), numpy.uint8)
