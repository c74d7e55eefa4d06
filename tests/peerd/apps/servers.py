"""Unmodified servers as apps, with their own clients: servers.py CASE. `.ci/full servers` installs them."""

import contextlib
import os
import queue
import random
import signal
import ssl
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

import grpc
import httpx
import openai
import websockets.sync.client
from gateways import GUARDED, TOKEN, certify, deploy, in_place, running, start_daemon, status_of
from harness import peerd, run_case, until
from tiny_model import write_tiny_model

HERE = Path(__file__).resolve().parent
LLAMA = HERE.parents[2] / "build/tools/llama/bin/llama-server"
HEADERS = {"authorization": "Bearer " + TOKEN, "x-own": "1"}
PROGRAMS = ["--env", f"PYTHONPATH={HERE}", "--env", "PYTHONDONTWRITEBYTECODE=1"]


class Load:
    """Repeats each call on a thread of its own, and never retries. A call returns the build that has answered."""

    def __init__(self, calls):
        self.answers: list[list[str]] = [[] for _ in calls]
        self.failures: list[tuple[int, Exception]] = []
        self.ending = threading.Event()
        self.threads = [threading.Thread(target=self.run, args=each, daemon=True) for each in enumerate(calls)]
        for each in self.threads:
            each.start()

    def run(self, index, call):
        deadline = time.monotonic() + 900
        while not self.ending.wait(0.01) and time.monotonic() < deadline:
            try:
                self.answers[index].append(call())
            except (httpx.HTTPError, grpc.RpcError, openai.OpenAIError) as error:
                self.failures.append((index, error))

    def builds(self):
        """Returns those of further answers to all calls."""
        firsts = [len(each) + 1 for each in self.answers]
        until(lambda: len(self.failures) > 20 or all(len(each) > first + 5 for each, first in zip(self.answers, firsts, strict=True)))
        return {build for each, first in zip(self.answers, firsts, strict=True) for build in each[first:]}


def family(pid):
    children = [int(each) for file in Path(f"/proc/{pid}/task").glob("*/children") for each in file.read_text().split()]
    return [pid, *(each for child in children for each in family(child))]


def exercise(arguments, connect):
    """`connect` takes the URL, checks that requests without the token are refused, and returns the calls that are retried and the others.
    Of the others, the one that a killed replica was running may fail."""
    start_daemon()
    for name, secure in (("clear", []), ("secure", certify("web"))):
        options = [*GUARDED, *secure, *PROGRAMS, "--max", "4"]
        url = deploy(name, *options, "--min", "1", "--env", "BUILD=a", *arguments("a"))
        retried, others = connect(url)
        load = Load(others + retried)
        assert load.builds() == {"a"}
        for count in (3, 2):
            peerd("app", "scale", name, "--min", str(count), "--max", str(count))
            running(name, count)
            assert load.builds() == {"a"}
        deploy(name, *options, "--min", "2", "--env", "BUILD=b", *arguments("b"))
        assert load.builds() == {"b"} and not load.failures, load.failures
        victim = running(name, 2).pop()
        for pid in family(victim):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        until(lambda name=name: running(name, 2), lambda pids, victim=victim: victim not in pids)
        assert load.builds() == {"b"}
        load.ending.set()
        for each in load.threads:
            each.join()
        failed = [index for index, _ in load.failures]
        assert len(failed) == len(set(failed)) and all(index < len(others) for index in failed), load.failures
        assert not Path("strangers").exists() and "/private" not in peerd("app", "logs", name)
        print(name, sum(map(len, load.answers)), "answers;", len(failed), "lost with the killed replica")
        peerd("app", "remove", name)


def trust():
    return ssl.create_default_context(cafile="web.crt")


def http_calls(url, path="/work", has_post=True):
    retried: list[Callable[..., str]] = []
    others: list[Callable[..., str]] = []
    for version in ({}, {"http1": False, "http2": True}):
        client = httpx.Client(base_url=url, verify=trust(), timeout=200, **version)
        assert {client.request(method, each).status_code for method in ("GET", "POST") for each in (path, "/private")} == {401}
        retried.append(lambda client=client: client.get(path, headers=HEADERS).raise_for_status().text)
        if has_post:
            client = httpx.Client(base_url=url, verify=trust(), timeout=200, **version)  # one with HTTP/2 is not thread-safe
            others.append(lambda client=client: client.post(path, headers=HEADERS, content=" " * 99).raise_for_status().text.strip())
    if has_post:
        careless = httpx.Client(base_url=url, verify=trust(), timeout=200, headers=HEADERS)

        def after_a_bug():
            careless.get("/bug")
            time.sleep(0.1)
            return careless.get(path).raise_for_status().text

        retried.append(after_a_bug)
    return retried, others


def uvicorn():
    def connect(url):
        secure = {"ssl": trust()} if url.startswith("https") else {}
        with websockets.sync.client.connect(f"ws{url[4:]}/socket?token={TOKEN}", **secure) as socket:
            socket.send("hello")
            assert socket.recv() == "hello"
        return http_calls(url)

    exercise(lambda _: in_place(sys.executable, "-m", "uvicorn", "server_programs:asgi", "--port", "{port}"), connect)


def gunicorn():
    exercise(lambda _: in_place(sys.executable, "-m", "gunicorn", "--bind", "127.0.0.1:{port}", "server_programs:wsgi"), http_calls)


def http_server():
    def arguments(build):
        Path(build).mkdir(exist_ok=True)
        Path(build, "page").write_text(build)
        return in_place(sys.executable, "-m", "http.server", "--bind", "127.0.0.1", "--directory", build, "{port}")

    exercise(arguments, lambda url: http_calls(url, "/page", has_post=False))


def grpc_program():
    return in_place(sys.executable, HERE / "server_programs.py")


def channel_to(url):
    scheme, _, address = url.partition("://")
    options = [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0)]
    if scheme == "http":
        return grpc.insecure_channel(address, options)
    return grpc.secure_channel(address, grpc.ssl_channel_credentials(Path("web.crt").read_bytes()), options)


def failure_of(call):
    try:
        call()
    except grpc.RpcError as error:
        return error.code().name, error.details()
    raise AssertionError("the call has succeeded")


def grpc_server():
    def connect(url):
        call = channel_to(url).unary_unary("/test.Echo/Unary")
        assert failure_of(lambda: call(b"", timeout=200))[0] == "UNAUTHENTICATED"
        return [], [lambda: call(b"", timeout=200, metadata=list(HEADERS.items())).decode()] * 4

    exercise(lambda _: grpc_program(), connect)


def observe(channel, seed):
    """Returns all that a client sees of a random call."""
    chance = random.Random(seed)
    messages = [chance.randbytes(chance.choice([0, 5, 20000, 20000, 3000000])) for _ in range(chance.randint(1, 4))]
    metadata = [*HEADERS.items(), ("echo-bin", chance.randbytes(9)), ("fail", chance.choice(["", "", "NOT_FOUND", "ABORTED"]))]
    seen = []
    if chance.random() < 0.5:
        call = channel.unary_unary(chance.choice(["/test.Echo/Unary"] * 5 + ["/test.Echo/None"])).future(messages[0], timeout=200, metadata=metadata)
        seen.append(call.exception() is None and call.result())
    else:
        sent: queue.Queue[bytes | None] = queue.Queue()
        call = channel.stream_stream("/test.Echo/Both")(iter(sent.get, None), timeout=200, metadata=metadata)
        for each in messages:
            sent.put(each)
            seen.append(next(call))
        sent.put(chance.choice([None, b"fail"]))
        with contextlib.suppress(grpc.RpcError):
            seen += call
        sent.put(None)
    return seen, call.code(), call.details(), [each for each in call.trailing_metadata() if each[0] == "echo-bin"]


def grpc_calls():
    start_daemon()
    options = [*PROGRAMS, "--env", "BUILD=a", *certify("web")]
    for cause, more in (("SERVING", ["--min", "2", "--env", "HEALTH=NOT_SERVING"]), ("status 12", ["--health", "grpc"]),
                        ("status 5", ["--health", "grpc:other", "--env", "HEALTH=SERVING"])):
        assert cause in peerd("deploy", "--name", "rpc", *options, *more, "--ready-limit", "10", *grpc_program(), code=1)
    channel = channel_to(deploy("rpc", *options, "--min", "2", "--health", "grpc:test.Echo", "--env", "HEALTH=SERVING", "--route-by", "header:user", *grpc_program()))
    pids = running("rpc", 2)
    variables = dict(each.partition("=")[::2] for each in Path(f"/proc/{min(pids)}/environ").read_text().split("\0"))
    direct = channel_to("http://127.0.0.1:" + variables["PORT"])
    for seed in range(int(os.environ.get("COVEY_SIM_SEEDS", "100"))):
        assert observe(channel, seed) == observe(direct, seed), seed

    def pid_for(*metadata):
        return int(dict(channel.unary_unary("/test.Echo/Unary").with_call(b"", metadata=metadata)[1].trailing_metadata())["pid"])

    assert {pid_for() for _ in range(4)} == pids and all(len({pid_for(("user", name)) for _ in range(4)}) == 1 for name in "abc")
    for last in (None, b"die"):
        sent: queue.Queue[bytes | None] = queue.Queue()
        call = channel.stream_stream("/test.Echo/Both")(iter(sent.get, None))
        sent.put(b"first")
        assert next(call) == b"first"
        Path("ended").unlink(missing_ok=True)
        if last:
            sent.put(last)
            assert failure_of(lambda call=call: next(call))[0] == "UNAVAILABLE"
        else:
            call.cancel()
            until(Path("ended").exists)
        sent.put(None)
    Path("empty").mkdir()
    plain = channel_to(deploy("files", *in_place(sys.executable, "-m", "http.server", "--bind", "127.0.0.1", "-d", "empty", "{port}")))
    assert "does not speak HTTP/2" in failure_of(lambda: plain.unary_unary("/test.Echo/Unary")(b"", timeout=200))[1]


def engine(alias):
    """Returns the arguments of llama.cpp's server with a tiny model of random weights."""
    if not Path("tiny.gguf").exists():
        write_tiny_model("tiny.gguf")
    return in_place(LLAMA, "--model", "tiny.gguf", "--port", "{port}", "--alias", alias, "--threads", "1", "--chat-template", "chatml", "--offline")


def client_of(url, key=TOKEN):
    return openai.OpenAI(base_url=url + "/v1", api_key=key, max_retries=0, http_client=httpx.Client(verify=trust(), timeout=200))


def chat(client, model="any", **options):
    return client.chat.completions.create(model=model, messages=[{"role": "user", "content": "hi"}], max_tokens=8, temperature=0, **options)


def refusal_of(call):
    try:
        call()
    except openai.APIStatusError as error:
        return error.status_code
    raise AssertionError("the request was not refused")


def llama():
    def connect(url):
        assert refusal_of(client_of(url, "another").models.list) == 401
        client = client_of(url)
        return [lambda: chat(client).model] * 2, [lambda: list(chat(client, stream=True))[-1].model]

    exercise(lambda build: ["--route-by", "prompt", *engine(build)], connect)


def models():
    start_daemon()
    options = [*GUARDED, *certify("web"), "--idle", "3"]
    url = deploy("small", *options, "--model", "small", *engine("small"))
    deploy("large", *options, "--listen", url.rpartition(":")[2], "--model", "org/large", *engine("org/large"))
    client = client_of(url)
    assert url.startswith("https://") and [each.id for each in client.models.list()] == ["small", "org/large"]
    assert client.models.retrieve("org/large").id == "org/large" and refusal_of(lambda: chat(client, "other")) == 404
    assert chat(client, "small").model == "small"
    load = Load([lambda: list(chat(client, "org/large", stream=True))[-1].model])
    running("small", 0)
    assert load.builds() == {"org/large"} and not load.failures and status_of("large")["state"] == "running"
    assert chat(client, "small").model == "small"
    load.ending.set()


def postgres():
    """It keeps its rows, its volume and --tcp through a roll and a kill."""
    os.environ["PATH"] += ":" + subprocess.check_output(["pg_config", "--bindir"], text=True).strip()
    Path.cwd().chmod(0o755)  # the server gives up root's privileges
    start_daemon()
    program = ["--working-dir", str(HERE.parents[2] / "examples/databases/postgresql"), "sh", "pg.sh", "serve", "{port}"]
    options = ["--volume", "pg=data", "--idle", "0"]
    assert "cannot check a token" in peerd("deploy", "--name", "pg", "--tcp", *GUARDED, *options, *program, code=1)
    port = deploy("pg", "--tcp", *options, *program).rpartition(":")[2]

    def query(text):
        psql = ["psql", "-XAtq", "-h", "127.0.0.1", "-p", port, "-U", "postgres", "-c", text]
        return until(lambda: subprocess.run(psql, capture_output=True, text=True, check=False), lambda done: done.returncode == 0).stdout

    query("create table notes as select 'first'")
    deploy("pg", "--env", "PGTZ=UTC", *program)
    query("insert into notes values ('second')")
    for pid in family(running("pg", 1).pop()):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    assert query("select * from notes") == "first\nsecond\n"


if __name__ == "__main__":
    run_case({case.__name__: case for case in (uvicorn, gunicorn, http_server, grpc_server, llama, grpc_calls, models, postgres)}[sys.argv[1]])
