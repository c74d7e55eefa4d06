"""Shared by the tests of docs/how-to/language-models.md. They download models, and run in `.ci/full language_models`."""

import json
import os
import re
from pathlib import Path

from harness import PEERD, Process, cleanup, peerd, until

TOP = Path(__file__).resolve().parents[2]
EXAMPLES = TOP / "examples/models"
BIN = Path(PEERD).parent
CHAT_MODEL = os.environ.get("COVEY_TEST_CHAT_MODEL", "HuggingFaceTB/SmolLM2-135M-Instruct")
SENTENCE_MODEL = os.environ.get("COVEY_TEST_SENTENCE_MODEL", "sentence-transformers/all-MiniLM-L6-v2")
ENGINE = ["--conda", str(EXAMPLES / "llama.yml")]
TRANSFORMERS = ["--conda", str(EXAMPLES / "transformers.yml")]
os.environ["HF_HUB_DISABLE_TELEMETRY"] = "1"


def run(*arguments):
    """Returns the output of a command that may take long."""
    command = Process(*map(str, arguments))
    assert command.child.wait(3600) == 0
    return command.output()


def converted(model, name):
    """Returns the model's file for llama.cpp, which later tests and bench/models.py use again."""
    file = TOP / "build/models" / f"{name}.gguf"
    source = file.with_suffix(".source")
    if not source.exists() or source.read_text() != model:
        file.parent.mkdir(parents=True, exist_ok=True)
        run(PEERD, "run", "--ranks", "1", *TRANSFORMERS, "python", EXAMPLES / "to_gguf.py", model, file, "--outtype", "f32")
        source.write_text(model)
    return file


def start_daemons(count, *options):
    """Returns them by name. Later commands reach the first."""
    for name in ("key", "secrets.key"):
        peerd("keygen", name)
    os.environ["COVEY_KEY_FILE"] = os.path.abspath("key")
    daemons: dict[str, Process] = {}
    for name in "abc"[:count]:
        daemon = Process("env", f"HF_HOME={Path.cwd()}/hub-{name}", PEERD, "up", "--json", "--bind", "127.0.0.1:0", "--name", name,
                         "--state-dir", name, "--programs", os.path.abspath(f"programs-{name}"), "--secrets-key", "secrets.key", *options,
                         *(["--join", daemons["a"].address] if daemons else []))
        cleanup.callback(daemon.stop)
        daemon.address = daemon.wait_for("up")["address"]
        daemons[name] = daemon
    os.environ["COVEY_ADDRESS"] = daemons["a"].address
    peerd("submit", "true")  # a lone daemon forms its store at the first request
    until(lambda: json.loads(peerd("state", "--json")), lambda found: [len(each["voters"]) for each in found] == [count] * count)
    return daemons


def deploy(name, *arguments):
    """Returns the app's URL."""
    output = run(PEERD, "deploy", "--json", "--name", name, *arguments)
    return re.findall(r'"url": ?"([^"]+)"', output)[0]
