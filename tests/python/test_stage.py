"""A Python class as a stage of a C++ dataset. The example python_embed_dataset finds each test's own encoder.py."""

import importlib
import os
import signal
import sys
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from covey._stage import Stage
from fake_driver import install_fake_driver
from support import PYTHON_FOR_CPP, RUN, TOP, first_time, program, run, started, until, write

ROWS = 1280
HEAD = """\
import os, signal, time
import numpy as np, pyarrow as pa

def first_time(marker):
    try:
        open(marker, "x").close()
    except FileExistsError:
        return False
    return True
"""


def write_input(texts):
    rows = pa.table({"id": range(len(texts)), "text": texts}, pa.schema({"id": pa.int64(), "text": pa.string()}))
    Path("input").mkdir(exist_ok=True)
    for number in range(10):
        pq.write_table(rows[128 * number : 128 * (number + 1)], f"input/{number}.parquet")


def write_encoder(*lines):
    body = "".join(f"        {line}\n" for line in lines)
    write("encoder.py", f"{HEAD}\nclass Encoder:\n    def __init__(self, name: str):\n        self.name = name\n\n"
          f"    def add_embedding(self, rows):\n{body}")  # fmt: skip


def command(model="name"):
    return [*RUN, "-n", "2", "--threads", "1", program("python_embed_dataset"), "input", "out", model]


def embed(model="name", code=0):
    return run(*command(model), code=code, **PYTHON_FOR_CPP)


@pytest.fixture(autouse=True)
def numbered_rows(in_empty_folder):
    write_input([str(each) for each in range(ROWS)])


@pytest.mark.parametrize("result", ["rows", "pa.Table.from_batches([rows[:1], rows[1:]])", "rows.to_pandas()", "rows.to_pydict()"])
def test_a_stage_returns_any_table(result):
    write_encoder("assert isinstance(rows, pa.RecordBatch) and len(rows) <= 32", f"return {result}")
    embed()
    assert pq.read_table("out").to_pydict() == pq.read_table("input").to_pydict()


def test_a_matrix_becomes_a_column_of_lists_also_without_rows():
    write_encoder('return {"id": rows["id"], "embedding": np.outer(rows["id"], np.ones(1000, np.float32)).astype(np.float32)}')
    embed()
    rows = pq.read_table("out")
    assert rows["embedding"].type == pa.list_(pa.float32(), 1000) and rows["embedding"][7].as_py() == [7] * 1000
    os.rename("out", "full")
    write_input([])
    embed()
    assert pq.read_table("out").schema == rows.schema


def test_the_types_of_all_batches_are_unified():
    write_encoder(
        'ids = [each for each in rows["id"].to_pylist() if each >= 64]',
        'note = ["late" if each == 700 else None for each in ids]',
        'return {"id": np.array(ids), "note": note, "tokens": np.zeros((len(ids), max(ids, default=0) % 3), np.int8)}',
    )
    embed()
    rows = pq.read_table("out")
    assert rows.schema.types == [pa.int64(), pa.string(), pa.list_(pa.int8())]
    assert rows["id"].to_pylist() == list(range(64, ROWS)) and rows["note"].drop_null().to_pylist() == ["late"]


def result_of(value, schema=None):
    """Returns what a stage makes of its method's result, without C++."""
    write("fixed.py", "class Fixed:\n    def __call__(self, rows):\n        return self.value\n")
    sys.path.insert(0, os.getcwd())
    try:
        fixed = importlib.import_module("fixed").Fixed
    finally:
        del sys.path[0]
    fixed.value, fixed.output_schema = value, schema
    sink, rows = pa.BufferOutputStream(), pa.record_batch({"id": [1]})
    with pa.ipc.new_stream(sink, rows.schema) as writer:
        writer.write(rows)
    return pa.ipc.open_stream(pa.py_buffer(Stage("fixed.Fixed").apply(sink.getvalue()))).read_all()


@pytest.mark.parametrize("shape", [(2, 3), (2, 0), (0, 3), (2, 0, 3), (2, 3, 0), (1, 2, 3)])
def test_a_matrix_of_any_shape_keeps_its_values(shape):
    matrix = np.arange(np.prod(shape)).reshape(shape)
    assert result_of({"m": matrix})["m"].to_pylist() == matrix.tolist()
    cells = [matrix, np.ones((1,) * len(shape), int)]
    assert result_of({"m": cells})["m"].to_pylist() == [each.tolist() for each in cells]
    assert result_of(pd.DataFrame({"m": pd.Series(cells, dtype=object)}))["m"].to_pylist() == [each.tolist() for each in cells]


def test_a_named_index_is_kept():
    frame = pd.DataFrame({"a": [1, 1, 2], "b": ["x", "y", "y"], "n": [1, 2, 4]})
    assert result_of(frame.groupby(["a", "b"]).sum()).to_pydict() == frame.to_dict("list")
    assert result_of(frame.set_index("b", drop=False)).to_pydict() == frame.to_dict("list")
    assert result_of(frame[1:]).column_names == ["a", "b", "n"]
    with pytest.raises(TypeError, match="the index 'a' differs"):
        result_of(frame.groupby("a").agg(a=("n", "sum")))
    assert result_of(frame[["n"]].describe()).to_pydict() == frame[["n"]].describe().reset_index().to_dict("list")
    assert result_of({"n": frame.groupby("a")["n"].sum()}).to_pydict() == {"a": [1, 2], "n": [3, 4]}


def test_a_class_declares_its_output():
    schema = pa.schema({"note": pa.string(), "score": pa.float32(), "box": pa.struct({"x": pa.int8()})})
    assert result_of({"box": [{"x": 1}], "score": [2], "note": [None]}, schema).schema == schema
    assert result_of({}, schema).schema == schema
    assert result_of({"a": [1]}, {"type": "object"}).column_names == ["a"]
    assert result_of({"m": [{"a": 1}]}, pa.schema({"m": pa.map_(pa.string(), pa.int8())}))["m"].to_pylist() == [[("a", 1)]]
    good = {"note": ["a"], "score": [0.5], "box": [None]}
    for name, value, cause in [("more", 1, "'more'"), ("box", {"y": 1}, "'box.y'"), ("box", {"x": 300}, "'box'")]:
        with pytest.raises(TypeError, match=cause):
            result_of({**good, name: [value]}, schema)
    with pytest.raises(TypeError, match="has not returned 'score'"):
        result_of({"note": ["a"]}, schema)


@pytest.mark.parametrize(
    ("declared", "fitting", "result", "changing"),
    [
        (pa.bool_(), 1.0, True, 0.02),
        (pa.decimal128(9, 2), 19.99, Decimal("19.99"), 1.239),
        (pa.date32(), datetime.fromisoformat("2026-01-01"), date(2026, 1, 1), datetime.fromisoformat("2026-01-01T13")),
        (pa.float16(), 0.5, 0.5, 1e6),
        (pa.float16(), 2048, 2048, 2049),
        (pa.list_(pa.float32()), [float("inf")], [float("inf")], [1e300]),
        (pa.list_(pa.struct({"on": pa.bool_()})), [{"on": 0}], [{"on": False}], [{"on": 2}]),
    ],
)
def test_a_declared_type_changes_no_value(declared, fitting, result, changing):
    schema = pa.schema({"a": declared})
    assert result_of({"a": [fitting, None]}, schema)["a"].to_pylist() == [result, None]
    with pytest.raises(TypeError, match="would change the value"):
        result_of({"a": [fitting, None, changing]}, schema)


def test_a_declared_time_neither_gains_nor_loses_a_zone():
    local, zoned = datetime.fromisoformat("2026-03-01T02"), datetime.fromisoformat("2026-03-01T02+09:00")
    assert result_of({"a": [zoned]}, pa.schema({"a": pa.timestamp("ms", "UTC")}))["a"].to_pylist() == [zoned]
    for value, declared in [(zoned, pa.timestamp("us")), (local, pa.timestamp("us", "Asia/Tokyo")), (local, pa.time64("us"))]:
        with pytest.raises(TypeError, match="would change the value"):
            result_of({"a": [None, value]}, pa.schema({"a": declared}))
    narrow = pa.schema({"a": pa.map_(pa.string(), pa.float32())})
    with pytest.raises(TypeError, match="would change the value"):
        result_of(pa.table({"a": pa.array([{"x": 1e300}], pa.map_(pa.string(), pa.float64()))}), narrow)


@pytest.mark.parametrize(
    "values",
    [
        [datetime.fromisoformat("2026-01-01"), 0],
        [date(2026, 1, 1), -1],
        [timedelta(1), 5],
        [[], [time.fromisoformat("01:00+09:00")]],
        [{"n": 1}, {"at": time.fromisoformat("01:00+09:00")}],
        [time.fromisoformat("01:00+09:00")],
    ],
)
def test_a_number_among_times_or_a_dropped_zone_is_refused(values):
    for result in ({"a": values}, pd.DataFrame({"a": pd.Series(values, dtype=object)})):
        with pytest.raises(TypeError, match="the column 'a"):
            result_of(result)


def test_bytes_and_times_are_not_cut():
    assert result_of({"digest": np.array([b"a\0b", b"\0\1"])})["digest"].to_pylist() == [b"a\0b", b"\0\1"]
    mixed = {"when": [None, date(2026, 1, 1), datetime.fromisoformat("2026-01-01T12")]}
    for result in (mixed, pd.DataFrame(mixed)):
        with pytest.raises(TypeError, match="'when' mixes dates"):
            result_of(result)
    with pytest.raises(TypeError, match=r"'outer\.when' mixes dates"):
        result_of({"outer": [mixed]})


def test_series_are_paired_as_in_pandas_and_a_dict_is_no_column():
    frame = pd.DataFrame({"id": [1, 2, 3], "n": [9, 7, 8]})
    for result in (frame.to_dict(), {"id": [1, 2, 3], "n": frame["n"].to_dict()}):
        with pytest.raises(TypeError, match="to_dict"):
            result_of(result)
    for ids in (frame["id"], frame["id"][::-1]):
        result = {"id": ids, "n": frame["n"].sort_values(), "place": [0, 1, 2]}
        assert result_of(result).to_pydict() == pd.DataFrame(result).to_dict("list")
    with pytest.raises(TypeError, match="'id' and 'n' have different indexes"):
        result_of({"id": frame["id"][1:], "n": pd.Series([5, 6])})


def test_nanoseconds_and_periods_are_kept_or_refused():
    for value in (pd.Timestamp(1_000_000_001), pd.Timestamp(5, tz="Asia/Tokyo"), pd.Timedelta(1_001)):
        for result in ({"a": [None, value]}, pd.DataFrame({"a": pd.Series([None, value], dtype=object)})):
            assert result_of(result)["a"].cast(pa.int64()).to_pylist() == [None, value.value]
        with pytest.raises(TypeError, match="nanoseconds"):
            result_of({"a": [[value]]})
    months = pd.Series(pd.period_range("2026-01", periods=2, freq="M"))
    for result in ({"a": months}, months.to_frame("a"), pd.DataFrame({"n": [1, 2]}, index=pd.Index(months))):
        with pytest.raises(TypeError, match="periods"):
            result_of(result)


def test_a_string_is_not_taken_for_a_column():
    with pytest.raises(TypeError, match="'label' is one str value"):
        result_of({"id": [1, 2], "label": "ok"})


def test_a_stage_whose_cuda_context_is_spoiled_is_replaced():
    """See test_devices.py. Each instance would otherwise fail all later batches."""
    install_fake_driver()
    fault = 'rows["id"][0].as_py() % 320 == 64 and first_time(str(rows["id"][0]))'
    write_encoder("import cuda", f'cuda.work("fault" if {fault} else "good")', "return rows")
    embed()
    assert Path("1024").exists() and pq.read_table("out").to_pydict() == pq.read_table("input").to_pydict()


@pytest.mark.parametrize("fault", ["os.kill(os.getpid(), signal.SIGKILL)", "os._exit(3)", "raise TimeoutError"])
def test_a_batch_is_repeated_after_a_fault(fault):
    write_encoder(f'if rows["id"][0].as_py() % 640 == 64 and first_time(str(rows["id"][0])): {fault}', "return rows")
    embed()
    assert Path("64").exists() and Path("704").exists()
    assert pq.read_table("out")["id"].to_pylist() == list(range(ROWS))


@pytest.mark.parametrize(
    ("line", "cause"),
    [("raise ValueError('no way')", "ValueError: no way"), ("return 3", "has returned a int"), ("return (", "SyntaxError")],
)
def test_a_mistake_in_the_class_is_named(line, cause):
    write_encoder(line)
    assert cause in embed(code=1).stderr and not Path("out").exists()


def test_a_resumed_write_notices_the_arguments_and_the_module():
    write_encoder("return rows")
    embed()
    assert "is finished" in embed().stderr
    assert "other Python code or arguments" in embed("other", code=1).stderr
    write_encoder("return rows[:]")
    assert "other Python code or arguments" in embed(code=1).stderr


def test_a_resumed_write_notices_the_modules_that_the_class_imports():
    Path("parts").mkdir()
    write("parts/__init__.py", "")
    write("parts/outer.py", "from . import (  # both (of them)\n    first,\n    second as other,\n)\n")
    for name in ("parts/first.py", "parts/second.py", "unused.py"):
        write(name, "VALUE = 1\n")
    write_encoder("import json, parts.outer", "return rows")
    embed()
    write("unused.py", "VALUE = 22\n")
    assert "is finished" in embed().stderr
    write("parts/second.py", "VALUE = 22\n")
    assert "other Python code" in embed(code=1).stderr


def test_a_pretrained_model_survives_a_killed_model_and_a_killed_job(monkeypatch):
    from huggingface_hub import snapshot_download

    model = snapshot_download("Xenova/all-MiniLM-L6-v2", allow_patterns=["tokenizer.json", "onnx/model.onnx"])
    texts = [f"the price of item {each} rises" for each in range(ROWS)]
    write_input(texts)
    source = (TOP / "examples/python/encoder.py").read_text()
    write("encoder.py", source + HEAD + """
class Encoder(Encoder):
    def add_embedding(self, rows):
        first = rows["id"][0].as_py()
        if first == 160 and first_time("model killed"):
            os.kill(os.getpid(), signal.SIGKILL)
        while first == 1248 and not os.path.exists("resumed"):
            time.sleep(0.05)
        with open("calls", "a") as calls:
            print(first, file=calls)
        return super().add_embedding(rows)
""")  # fmt: skip
    with started(*command(model), env=os.environ | PYTHON_FOR_CPP, start_new_session=True) as job:
        until(lambda: job.poll() is not None or len(list(Path(".out_covey_staging").glob("_accepted-*.json"))) >= 9)
        assert job.poll() is None
        os.killpg(job.pid, signal.SIGKILL)
    assert Path("model killed").exists() and not Path("out").exists()
    os.remove("calls")
    assert first_time("resumed")
    embed(model)
    assert min(map(int, Path("calls").read_text().split())) == ROWS - 128

    monkeypatch.syspath_prepend(TOP / "examples/python")
    from encoder import Encoder

    rows = pq.read_table("out")
    assert rows["text"].to_pylist() == texts
    np.testing.assert_allclose(np.stack(rows["embedding"].to_numpy())[::9], Encoder(model).embed(texts[::9]), atol=1e-5)
