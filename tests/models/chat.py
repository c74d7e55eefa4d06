"""llama.cpp's server behind peerd, as the official OpenAI client sees it."""

import json
import os
import re
import signal
import threading
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import openai
from harness import PEERD, Process, peerd, run_case, until
from support import CHAT_MODEL, ENGINE, converted, deploy, start_daemons

TOKEN = "a-token-of-this-test"
QUESTIONS = ["What is the capital of France?", "Write a haiku about 東京 and café.", 'Repeat "a\\b".']
ENDLESS = {"max_tokens": 1500, "extra_body": {"ignore_eos": True}}


def client_of(url, key=TOKEN):
    return openai.OpenAI(base_url=url + "/v1", api_key=key, max_retries=0, timeout=240)


def ask(client, question, **options):
    options = {"model": "chat", "temperature": 0, "max_tokens": 24, "extra_body": {"cache_prompt": False}} | options
    return client.chat.completions.create(messages=[{"role": "user", "content": question}], **options)


def text_of(chunks):
    return "".join(chunk.choices[0].delta.content or "" for chunk in chunks if chunk.choices)


def get(url):
    with urllib.request.urlopen(urllib.request.Request(url, headers={"Authorization": "Bearer " + TOKEN}), timeout=240) as response:
        return response.read().decode()


def engines():
    """Returns the URL of each running replica by the pid of its server."""
    app = until(lambda: json.loads(peerd("app", "list", "--json"))[0], lambda app: [each["state"] for each in app["replicas"]] == ["running"] * 2)
    found = {}
    for replica in app["replicas"]:
        pid = replica["pid"]
        while children := Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
            pid = int(children[0])
        words = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
        found[pid] = "http://127.0.0.1:" + words[words.index("--port") + 1]
    return found


def busy_slots(url):
    return sum(slot["is_processing"] for slot in json.loads(get(url + "/slots")))


def refusal(call, client):
    try:
        call(client)
    except openai.APIStatusError as error:
        return type(error), error.body
    raise AssertionError("the request was not refused")


def check_answers(url, engine):
    """Returns the number of tokens that were generated through peerd."""
    ours, theirs = client_of(url), client_of(engine)
    assert [model.id for model in ours.models.list()] == ["chat"]
    tokens = 0
    for question in QUESTIONS:
        expected, whole = ask(theirs, question), ask(ours, question)
        chunks = list(ask(ours, question, stream=True, stream_options={"include_usage": True}))
        print(repr(whole.choices[0].message.content))
        assert whole.choices == expected.choices and text_of(chunks) == expected.choices[0].message.content and len(chunks) > 3
        tokens += whole.usage.completion_tokens + chunks[-1].usage.completion_tokens
    for call in (lambda client: ask(client, "word " * 5000), lambda client: ask(client, "word " * 5000, stream=True),
                 lambda client: client.chat.completions.create(model="chat", messages="text"), lambda client: client.files.list()):
        assert refusal(call, ours) == refusal(call, theirs)
    assert refusal(lambda client: ask(client, "Hello"), client_of(url, "another"))[0] is openai.AuthenticationError
    return tokens


def check_metrics(tokens):
    dashboard = Process(PEERD, "dashboard", "--no-token", "--listen", "127.0.0.1:0").expect(r"dashboard at (http://\S+)/")
    until(lambda: get(dashboard + "/metrics"), lambda text: re.findall(r'covey_app_tokens_total{.*app="chat"} (\d+)', text) == [str(tokens)])
    assert re.findall(r"covey_app_first_token_seconds_count\S+ (\d+)", get(dashboard + "/metrics")) == [str(len(QUESTIONS))]
    until(lambda: json.loads(get(dashboard + "/state.json")), lambda state: state["language_models"][0]["first_token_ns"] > 0)


def check_leaving(url, replicas):
    """An engine has one slot, which an abandoned stream would keep for its 1,500 tokens."""
    with ask(client_of(url), "Tell a story.", stream=True, **ENDLESS) as stream:
        next(stream)
        [engine] = [each for each in replicas.values() if busy_slots(each)]
    [slot] = until(lambda: json.loads(get(engine + "/slots")), lambda slots: not slots[0]["is_processing"])
    assert slot["next_token"][0]["n_decoded"] < 500, slot


def check_kill(url, replicas):
    """Each replica has begun one stream, and has requests that wait for its slot."""
    client = client_of(url)
    expected = ask(client, QUESTIONS[0]).choices[0].message.content
    doomed = ask(client, "Tell a story.", stream=True, **ENDLESS)
    next(doomed)
    [victim] = [pid for pid, engine in replicas.items() if busy_slots(engine)]
    spared = ask(client, "Tell another.", stream=True, **ENDLESS)
    next(spared)
    assert all(busy_slots(engine) for engine in replicas.values())
    with ThreadPoolExecutor(6) as pool:
        waiting = [pool.submit(lambda: text_of(ask(client, QUESTIONS[0], stream=True))) for _ in range(3)]
        waiting += [pool.submit(lambda: ask(client, QUESTIONS[0]).choices[0].message.content) for _ in range(3)]
        until(lambda: get(replicas[victim] + "/metrics"), lambda text: "\nllamacpp:requests_deferred 3" in text)
        os.kill(victim, signal.SIGKILL)
        ended = threading.Event()
        try:
            list(doomed)
            ended.set()
        except Exception as error:  # noqa: BLE001 - the client passes on the errors of its HTTP library
            print("the stream that had begun:", repr(error))
        assert not ended.is_set()
        assert len([next(spared) for _ in range(20)]) == 20
        spared.close()
        assert [each.result() for each in waiting] == [expected] * 6
    until(engines, lambda found: victim not in found)


def chat():
    weights = converted(CHAT_MODEL, "chat")
    start_daemons(2)
    peerd("secret", "set", "COVEY_HTTP_TOKEN", stdin=TOKEN)
    peerd("volume", "put", "chat", str(weights), "model.gguf")
    url = deploy("chat", "--min", "2", *ENGINE, "--volume", "chat=weights:ro", "--route-by", "prompt", "--secret", "COVEY_HTTP_TOKEN",
                 "--pass-token", "llama-server", "--model", "weights/model.gguf", "--port", "{port}", "--alias", "chat", "--threads", "1",
                 "--parallel", "1", "--ctx-size", "2048", "--metrics")
    replicas = engines()
    check_metrics(check_answers(url, next(iter(replicas.values()))))
    check_leaving(url, replicas)
    check_kill(url, replicas)


run_case(chat)
