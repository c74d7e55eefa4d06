"""The examples with pretrained models and Gymnasium."""

import os
import random
import re
import subprocess
import sys
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from hosts import on_hosts
from huggingface_hub import snapshot_download
from support import TOP, program

EXAMPLES = TOP / "examples/python"


@pytest.fixture
def model(monkeypatch):
    monkeypatch.syspath_prepend(EXAMPLES)
    return snapshot_download("Xenova/all-MiniLM-L6-v2", allow_patterns=["tokenizer.json", "onnx/model.onnx"])


def sentences(count):
    choose = random.Random(1)
    words = ["the", "engine", "market", "rain", "falls", "slowly", "over", "a", "bridge", "price", "of", "steel", "rises"]
    return [" ".join(choose.choices(words, k=choose.randrange(2, 12))) for _ in range(count)]


def test_batch_inference_equals_the_model_and_survives_the_loss_of_a_host(model):
    from encoder import Encoder

    texts = sentences(2000)
    pq.write_table(pa.table({"id": range(len(texts)), "text": texts}), "input.parquet")
    done = on_hosts("script_on_hosts.py", "320 of", "embed_parquet.py", Path.cwd() / "input.parquet", Path.cwd() / "output.parquet", model)
    assert "host 2 is lost" in done.stdout and "Embedder.embed runs again" in done.stderr
    rows = pq.read_table("output.parquet").sort_by("id")
    assert rows["text"].to_pylist() == texts
    np.testing.assert_allclose(np.stack(rows["embedding"].to_numpy()), Encoder(model).embed(texts), atol=1e-5)


def test_a_language_model_learns_through_the_loss_of_a_host():
    folder = snapshot_download("distilbert/distilgpt2", allow_patterns=["*.json", "merges.txt", "model.safetensors"])
    output = on_hosts("script_on_hosts.py", "step 3:", "rl_language_model.py", "12", folder).stdout
    print(output)
    rewards = [float(each) for each in re.findall(r"reward (\S+)", output)]
    assert output.count("the gang is formed again") == 1 and len(rewards) == 12
    assert rewards[0] < 0.75 and rewards[-1] > 0.9


def test_the_pipeline_equals_the_model_and_survives_the_loss_of_its_host(model):
    from encoder import Encoder

    lines = [*sentences(299), "my dog sleeps on the sofa"]
    Path("lines").write_text("\n".join(lines) + "\n")
    rows = [each.split(" ", 1) for each in on_hosts("pipeline_on_hosts.py", "a pet", model, "lines").stdout.splitlines()]

    encoder = Encoder(model)
    scores = np.array([float(score) for score, _ in rows])
    assert [line for _, line in rows] == lines and scores.argmax() == 299
    np.testing.assert_allclose(scores, encoder.embed(lines) @ encoder.embed(["a pet"])[0], atol=1e-5)


def test_ppo_solves_the_cartpole_of_gymnasium():
    variables = os.environ | {"COVEY_PYTHON": sys.executable}
    output = subprocess.check_output(
        [program("python_gymnasium"), "CartPole-v1", "475"], cwd=EXAMPLES, env=variables, text=True, timeout=1100
    )
    print(output)
    assert float(output.removeprefix("return ")) >= 475
