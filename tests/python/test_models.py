"""The C++ examples."""

import os
import random
import shutil
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest
from huggingface_hub import snapshot_download
from support import TOP, program

EXAMPLES = TOP / "examples/python"


def test_the_pipeline_equals_the_model_and_survives_the_loss_of_its_host(monkeypatch):
    namespace = ["unshare", "--map-root-user", "--net"]
    if not shutil.which("unshare") or subprocess.run([*namespace, "true"], check=False).returncode != 0:
        pytest.skip("it needs unshare, and user and network namespaces")
    monkeypatch.syspath_prepend(EXAMPLES)
    from encoder import Encoder

    model = snapshot_download("Xenova/all-MiniLM-L6-v2", allow_patterns=["tokenizer.json", "onnx/model.onnx"])
    choose = random.Random(1)
    words = ["the", "engine", "market", "rain", "falls", "slowly", "over", "a", "bridge", "price", "of", "steel", "rises"]
    lines = [" ".join(choose.choices(words, k=choose.randrange(2, 12))) for _ in range(299)] + ["my dog sleeps on the sofa"]
    Path("lines").write_text("\n".join(lines) + "\n")
    command = [*namespace, sys.executable, Path(__file__).with_name("pipeline_on_hosts.py"), "a pet", model, "lines"]
    rows = [each.split(" ", 1) for each in subprocess.check_output(command, text=True, timeout=600).splitlines()]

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
