#!/usr/bin/env python3
"""Measures llama.cpp behind peerd and under covey::data, against other routing and against the engine alone.

The build links it as bin/bench_models. It uses the models and programs that `.ci/full models` leaves in the build folder.
"""

import argparse
import http.client
import json
import random
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from jobs import BIN, PEERD, Row, append_rows, cluster

TOP = Path(__file__).resolve().parents[1]
LLAMA = TOP / "build/tools/llama/bin"
CHAT, SENTENCE = TOP / "build/models/chat.gguf", TOP / "build/models/sentence.gguf"
WORDS = [word for word in (TOP / "LICENSE").read_text().split() if word.isalpha()]
CONVERSATIONS, SLOTS, TURNS, PREFIX_WORDS, CLIENTS = 10, 6, 4, 700, 2
# Without AVX, llama.cpp's attention is five times slower per token in steps of fewer than 64.
QUESTION_WORDS = 48
Messages = list[dict[str, str]]


def compare(name: str, unit: str, ours: list[float], baseline_name: str, baseline: list[float], goal: float | None) -> Row:
    median, other = statistics.median(ours), statistics.median(baseline)
    is_time = unit == "ms"
    is_met = goal is not None and (median <= goal * other if is_time else median >= goal * other)
    print(f"{name}: {median:.1f} {unit}, {baseline_name}: {other:.1f}, ratio {median / other:.3f}", flush=True)
    return {
        "program": "models", "benchmark": name, "threads": 2, "unit": unit, "covey": median, "covey_min": min(ours),
        "peer": other, "peer_min": min(baseline), "peer_name": baseline_name,
        "goal": f"{'<=' if is_time else '>='} {goal:.2f} x" if goal else "", "met": "yes" if is_met else "NO" if goal else "",
        "compiler": json.loads((BIN / "jobs_bench.json").read_text())["compiler"],
    }  # fmt: skip


def deploy(mesh: list[str], replicas: int, options: list[str], engine_options: list[str]) -> tuple[int, int]:
    """Returns the app's port, and that of a replica."""
    engine = [str(LLAMA / "llama-server"), "--model", str(CHAT), "--port", "{port}", *engine_options]
    subprocess.run([PEERD, "deploy", *mesh, "--name", "chat", "--min", str(replicas), "--no-libraries", "--env", f"LD_LIBRARY_PATH={LLAMA}/../lib",
                    *options, *engine], check=True, capture_output=True)
    for _ in range(300):
        [app] = json.loads(subprocess.check_output([PEERD, "app", "list", *mesh, "--json"]))
        if [each["state"] for each in app["replicas"]] == ["running"] * replicas:
            words = Path(f"/proc/{app['replicas'][0]['pid']}/cmdline").read_text().split("\0")
            return int(app["url"].rpartition(":")[2]), int(words[words.index("--port") + 1])
        time.sleep(0.2)
    raise TimeoutError("the replicas did not start")


def stream(port: int, messages: Messages, tokens: int) -> tuple[str, float, float]:
    """Returns the answer, and the seconds until its first token and its end."""
    body = {"model": "chat", "messages": messages, "max_tokens": tokens, "ignore_eos": True, "temperature": 0, "stream": True}
    began, first, answer = time.monotonic(), 0.0, ""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=600)
    connection.request("POST", "/v1/chat/completions", json.dumps(body))
    response = connection.getresponse()
    if response.status != 200:
        raise RuntimeError(response.read().decode())
    for line in response:
        if line.startswith(b"data: {"):
            answer += json.loads(line[6:])["choices"][0]["delta"].get("content") or ""
            first = first or (time.monotonic() - began if answer else 0)
    connection.close()
    if not answer:
        raise RuntimeError("the engine gave no answer")
    return answer, first, time.monotonic() - began


def first_token_ms(routing: list[str], cache: list[str]) -> list[float]:
    """Each conversation is about a document of its own. In each round, all take one turn in a random order."""
    chance = random.Random(1)
    conversations = [[{"role": "system", "content": " ".join(chance.choices(WORDS, k=PREFIX_WORDS))}] for _ in range(CONVERSATIONS)]
    engine = ["--threads", "1", "--parallel", str(SLOTS), "--ctx-size", str(SLOTS * 1280), *cache]
    with cluster(1, tempfile.gettempdir()) as (mesh, _), ThreadPoolExecutor(CLIENTS) as clients:
        port, _ = deploy(mesh, 2, routing, engine)

        def take_turn(messages: Messages) -> float:
            messages.append({"role": "user", "content": f"What does part {len(messages)} say about this? {' '.join(WORDS[:QUESTION_WORDS])}"})
            answer, first, _ = stream(port, messages, 2)
            messages.append({"role": "assistant", "content": answer})
            return 1000 * first

        return [each for _ in range(TURNS) for each in clients.map(take_turn, chance.sample(conversations, CONVERSATIONS))]


def measure_routing() -> list[Row]:
    rows = []
    for name, mib, goal in (("first token", "0", 0.5), ("first token, cache for all conversations", "8192", None)):
        cache = ["--cache-ram", mib]
        ours, baseline = first_token_ms(["--route-by", "prompt"], cache), first_token_ms([], cache)
        print(f"means: {statistics.mean(ours):.0f} and {statistics.mean(baseline):.0f} ms")
        rows.append(compare(name, "ms", ours, "least loaded", baseline, goal))
    return rows


def measure_generation(repeat: int) -> list[Row]:
    tokens, question = 32, [{"role": "user", "content": "Tell a story."}]
    with cluster(1, tempfile.gettempdir()) as (mesh, _):
        rates: dict[int, list[float]] = {port: [] for port in deploy(mesh, 1, ["--route-by", "prompt"], ["--threads", "2"])}
        stream(next(iter(rates)), question, tokens)
        for _ in range(5 * repeat):
            for port, found in rates.items():
                found.append(tokens / stream(port, question, tokens)[2])
    ours, baseline = rates.values()
    return [compare("generation", "tokens/s", ours, "llama-server", baseline, 0.97)]


def measure_embedding(count: int, repeat: int) -> list[Row]:
    """Both times include the start and the output. The engine reads one file, and has steps of the same size."""
    chance = random.Random(2)
    texts = [" ".join(chance.choices(WORDS, k=chance.randint(5, 35))) for _ in range(count)]
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "documents").mkdir()
        for number, text in enumerate(texts):
            Path(folder, f"documents/{number}.txt").write_text(text)
        Path(folder, "lines").write_text("\n".join(texts))

        def rate(*command: str | Path) -> float:
            began = time.monotonic()
            subprocess.run(command, cwd=folder, check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            return count / (time.monotonic() - began)

        ours, baseline = [], []
        for run in range(repeat):
            ours.append(rate(PEERD, "run", "-n", "2", "--threads", "1", BIN / "embed_documents", SENTENCE, "documents", f"out{run}"))
            baseline.append(rate(LLAMA / "llama-embedding", "--model", SENTENCE, "--file", "lines", "--threads", "2", "--ctx-size", "256",
                                 "--batch-size", "256", "--ubatch-size", "256", "--embd-output-format", "raw"))
    return [compare("embedding", "documents/s", ours, "llama-embedding", baseline, 0.9)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--run", choices=["serving", "embedding"], help="default: both")
    parser.add_argument("--repeat", type=int, default=3)
    parser.add_argument("--documents", type=int, default=10000)
    parser.add_argument("--csv", type=Path, metavar="FILE", help="append the figures")
    given = parser.parse_args()
    if not all(file.exists() for file in (CHAT, SENTENCE, LLAMA, BIN / "embed_documents")):
        print("SKIPPED: this benchmark needs the models that `.ci/full models` downloads")
        sys.exit(77)
    rows = [] if given.run == "embedding" else measure_routing() + measure_generation(given.repeat)
    if given.run != "serving":
        rows += measure_embedding(given.documents, given.repeat)
    if given.csv:
        append_rows(given.csv, rows)


if __name__ == "__main__":
    main()
