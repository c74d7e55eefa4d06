"""Runs a class as a stage of a C++ dataset. The batches come and go as Arrow IPC streams in shared arrays."""

import importlib
import inspect
from collections.abc import Mapping
from typing import Any

from . import _foreign


def _arrow() -> Any:
    try:
        return importlib.import_module("pyarrow")
    except ImportError as error:
        raise ImportError(f"a stage of a dataset needs pyarrow; run pip install pyarrow ({error})") from None


def _column(values: Any) -> Any:
    """Each row of a matrix becomes a list of a fixed size."""
    pyarrow = _arrow()
    if hasattr(values, "detach"):
        values = values.detach().cpu().numpy()
    if getattr(values, "ndim", 1) < 2:
        return values
    lists = pyarrow.array(values.reshape(-1))
    for length in reversed(values.shape[1:]):
        lists = pyarrow.FixedSizeListArray.from_arrays(lists, length)
    return lists


def _table(result: Any, name: str) -> Any:
    pyarrow = _arrow()
    if isinstance(result, (pyarrow.RecordBatch, pyarrow.Table)):
        return result
    if isinstance(result, Mapping):
        return pyarrow.table({key: _column(values) for key, values in result.items()})
    if type(result).__module__.partition(".")[0] == "pandas" and hasattr(result, "columns"):
        return pyarrow.Table.from_pandas(result, preserve_index=False)
    if hasattr(result, "__arrow_c_stream__") and hasattr(result, "columns"):
        return pyarrow.table(result)
    raise TypeError(f"{name} has returned a {type(result).__name__}; return a record batch, a table, a data frame or a dict of columns")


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
        self._method = getattr(factory(*_foreign.convert_arguments(factory, name, list(args))), method)

    def apply(self, stream: Any) -> Any:
        pyarrow = _arrow()
        result = self._method(pyarrow.ipc.open_stream(pyarrow.py_buffer(stream)).read_next_batch())
        return self._encode_later(result) if inspect.iscoroutine(result) else self._encode(result)

    async def _encode_later(self, result: Any) -> Any:
        return self._encode(await result)

    def _encode(self, result: Any) -> Any:
        import numpy

        pyarrow = _arrow()
        rows, sink = _table(result, self._name), pyarrow.BufferOutputStream()
        with pyarrow.ipc.new_stream(sink, rows.schema) as writer:
            writer.write(rows)
        return numpy.frombuffer(sink.getvalue(), numpy.uint8)
