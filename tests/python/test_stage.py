"""A Python class as a stage of a C++ dataset. The example python_embed_dataset finds each test's own encoder.py."""

import os
import signal
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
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
    assert "changed" not in embed().stderr
    assert "other functions or arguments" in embed("other", code=1).stderr
    write_encoder("return rows[:]")
    assert "the program has changed" in embed().stderr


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
