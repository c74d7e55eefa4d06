"""The fine-tuning example on daemons, one of which is killed. Its result is converted, deployed and compared with Transformers."""

import http.server
import json
import os
import random
import re
import shutil
import threading
from pathlib import Path

import openai
from harness import PEERD, cleanup, peerd, run_case, until
from huggingface_hub import snapshot_download
from support import CHAT_MODEL, ENGINE, EXAMPLES, TRANSFORMERS, deploy, run, start_daemons

TOKEN = "hf_a_token_of_this_test"
QUESTIONS = [f"Where does job {number} run?" for number in (1000, 2345, 77777)] + ["What is the capital of France?"]
GENERATE = """import json, sys, transformers
chat = transformers.pipeline("text-generation", "tuned", dtype="float32")
answers = [chat([{"role": "user", "content": each}], do_sample=False, max_new_tokens=24) for each in sys.argv[1:]]
json.dump([each[0]["generated_text"][-1]["content"] for each in answers], open("answers.json", "w"))
"""


def start_private_hub():
    """Serves the model on loopback, only to clients that have the token. Returns the URL."""
    folder = Path(snapshot_download(CHAT_MODEL, allow_patterns=["*.json", "*.safetensors", "*.txt", "*.model", "*.jinja"]))

    class Hub(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            file = folder / self.path.rpartition("/")[2]
            status = 401 if self.headers["Authorization"] != "Bearer " + TOKEN else 200 if "/resolve/" in self.path and file.is_file() else 404
            self.send_response(status)
            self.send_header("X-Repo-Commit", folder.name)
            self.send_header(*(("ETag", file.resolve().name) if status == 200 else ("X-Error-Code", "EntryNotFound")))
            self.send_header("Content-Length", str(file.stat().st_size if status == 200 else 0))
            self.end_headers()
            if status == 200 and self.command == "GET":
                with file.open("rb") as contents:
                    shutil.copyfileobj(contents, self.wfile)

        def do_HEAD(self):
            self.do_GET()

        def log_message(self, *_):
            pass

    hub = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Hub)
    threading.Thread(target=hub.serve_forever, daemon=True).start()
    cleanup.callback(hub.shutdown)
    return f"http://127.0.0.1:{hub.server_port}"


def finetune():
    with open("data.jsonl", "w") as data:
        for number in random.Random(1).sample(range(1000), 80):
            messages = [{"role": "user", "content": f"Where does job {number} run?"},
                        {"role": "assistant", "content": f"Ask peerd ps about job-{number}."}]
            print(json.dumps({"messages": messages}), file=data)
    hub = start_private_hub()
    os.environ["COVEY_MEMBERSHIP"] = "suspicion_floor=20s"
    daemons = start_daemons(3, "--storage", os.path.abspath("storage"))
    peerd("secret", "set", "HF_TOKEN", stdin=TOKEN)
    run(PEERD, "submit", "-d", "--id", "tune", "--ranks", "2", *TRANSFORMERS, "--secret", "HF_TOKEN", "--env", "HF_ENDPOINT=" + hub,
        "--cpus", "1", "--files", "data.jsonl", "--volume", "run=checkpoints", "--volume", "tuned=tuned", "python", EXAMPLES / "finetune.py",
        "data.jsonl", "--model", "team/private", "--steps", "16", "--save-steps", "4", "--batch-size", "2")
    until(lambda: peerd("logs", "tune"), lambda log: "2 ranks start from team/private" in log, pause=1)
    until(lambda: peerd("volume", "list", "run"), lambda names: "trainer_state.json" in names, pause=1)
    machines = json.loads(peerd("ps", "--json"))[0]["machines"]
    [victim] = [name for name, ranks in machines.items() if ranks == [0]]
    os.environ["COVEY_ADDRESS"] = next(daemon.address for name, daemon in daemons.items() if name != victim)
    daemons[victim].kill()

    run(PEERD, "wait", "tune")
    log = peerd("logs", "tune")
    assert re.search(r"2 ranks start from checkpoints/checkpoint-(4|8|12)\b", log) and TOKEN not in log, log
    [(before, after)] = re.findall(r"held-out loss: (\S+) before, (\S+) after", log)
    print(f"held-out loss: {before} before, {after} after")
    assert float(after) < float(before) / 2

    run(PEERD, "submit", "--ranks", "1", *TRANSFORMERS, "--volume", "tuned=tuned:ro", "--volume", "chat=weights", "python",
        EXAMPLES / "to_gguf.py", "tuned", "weights/model.gguf", "--outtype", "f32")
    url = deploy("chat", *ENGINE, "--volume", "chat=weights:ro", "--route-by", "prompt", "llama-server", "--model", "weights/model.gguf",
                 "--port", "{port}")
    client = openai.OpenAI(base_url=url + "/v1", api_key="none", max_retries=0)
    answers = [client.chat.completions.create(model="chat", messages=[{"role": "user", "content": each}], temperature=0,
                                              max_tokens=24).choices[0].message.content for each in QUESTIONS]
    print(answers)
    peerd("volume", "get", "tuned")
    del os.environ["COVEY_ADDRESS"]
    run(PEERD, "run", "--ranks", "1", *TRANSFORMERS, "python", "-c", GENERATE, *QUESTIONS)
    assert answers == json.loads(Path("answers.json").read_text())
    assert answers[0] == "Ask peerd ps about job-1000."


run_case(finetune)
