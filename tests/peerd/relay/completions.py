"""The responses of language models: their metrics, and retries before they have begun. completions.py CASE"""

import itertools
import json
import random
import select
import sys
import time

from harness import run_case
from prompts import PIECES, chat, start, text
from wires import answer, connect, request, take

STREAM = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream; charset=utf-8\r\nTransfer-Encoding: chunked\r\n\r\n"
END = b"0\r\n\r\n"
BODY = chat("hello")


def chunk(data):
    return b"%x\r\n%s\r\n" % (len(data), data)


def event(value):
    return f"data: {json.dumps(value)}\n\n".encode()


def delta(**members):
    return event({"choices": [{"delta": members, "logprobs": {"content": [{"token": "a"}]}}], "usage": None})


def begin(relay, replicas, target="/v1/chat/completions"):
    client, server = connect(relay.port, request("POST", target, body=BODY)), take(*replicas)
    server.head()
    server.expect(BODY)
    return client, server


def respond(relay, replicas, response, **where):
    client, server = begin(relay, replicas, **where)
    server.send_later([response])
    client.expect(response)
    server.replica.idle.append(server)
    relay.wait(in_flight=0)


def cut(chance, body):
    cuts = sorted({0, len(body), *chance.choices(range(len(body)), k=chance.choice([1, 300]))})
    return STREAM + b"".join(chunk(body[begin:end]) for begin, end in itertools.pairwise(cuts)) + END


def tokens():
    """The model: a token is an event with text, unless the response reports more."""
    relay, replicas = start("a", key="")
    chance = random.Random(1)
    PIECES.append('"completion_tokens": 7,"content":"x"')
    expected = streams = 0
    for _ in range(80):
        texts = [text(chance, chance.choice([0, 1, 9])) for _ in range(chance.randrange(6))]
        count = sum(map(bool, texts))
        reported = count + chance.randrange(30)
        usage = {"prompt_tokens": 99, "completion_tokens": reported, "completion_tokens_details": {"text": 5}}
        if chance.random() < 0.3:
            whole = json.dumps({"choices": [{"text": "".join(texts)}], "usage": usage}, indent=chance.choice([None, 1])).encode()
            respond(relay, replicas, b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(whole), whole), target="/v1/completions?a=b")
            expected += reported
        else:
            forms = [lambda each: delta(content=each), lambda each: delta(content=None, reasoning_content=each),
                     lambda each: event({"choices": [{"text": each}]}), lambda each: delta(tool_calls=[{"function": {"arguments": each}}])]
            body = b': a "comment\n\n' + delta(role="assistant", content="") + b"".join(chance.choice(forms)(each) for each in texts)
            reports = chance.random() < 0.5
            respond(relay, replicas, cut(chance, body + event({"choices": [], "usage": usage}) * reports + b"data: [DONE]\n\n"))
            expected += reported if reports else count
            streams += count > 0
        metrics = relay("metrics")
        assert (metrics["covey_app_tokens_total"][0], metrics["covey_app_first_token_seconds"][1]) == (expected, streams)

    respond(relay, replicas, STREAM + chunk(delta(content="a")) + END, target="/events")
    respond(relay, replicas, STREAM.replace(b"200 OK", b"400 Bad") + chunk(delta(content="a")) + END)
    assert all(value == metrics[name] for name, value in relay("metrics").items() if "token" in name)

    events = [{"response": {"usage": None}}, {"delta": "a"}, {"delta": "b"}, {"text": "ab"}, {"part": {"text": "ab"}}]
    for last, count in (({}, 2), ({"response": {"usage": {"output_tokens": 3}}}, 3)):
        respond(relay, replicas, STREAM + chunk(b"".join(map(event, [*events, last]))) + END, target="/v1/responses")
        before, metrics = metrics, relay("metrics")
        assert metrics["covey_app_tokens_total"][0] - before["covey_app_tokens_total"][0] == count

    # The clock runs until the first text, and each token is passed on before the next exists.
    began = time.monotonic()
    client, server = begin(relay, replicas)
    for piece in (STREAM + chunk(delta(role="assistant")), chunk(delta(content="a")), chunk(delta(content="b")) + END):
        server.send(piece)
        client.expect(piece)
        time.sleep(0.2)
    relay.wait(in_flight=0)
    elapsed, after = time.monotonic() - began, relay("metrics")
    assert 0.19 < after["covey_app_first_token_seconds"][0] - metrics["covey_app_first_token_seconds"][0] < elapsed - 0.39
    assert 1 / elapsed < after["covey_app_tokens_per_second"][0] - metrics["covey_app_tokens_per_second"][0] < 5.1


def garbage():
    relay, replicas = start("a")
    chance = random.Random(2)
    valid = delta(content=text(chance, 30)) * 3 + event({"usage": {"completion_tokens": 10 ** 40}})
    for _ in range(200):
        changed = bytearray(valid)
        for _ in range(8):
            changed[chance.randrange(len(changed))] = chance.choice(b'"\\:\n9\0\xff')
        respond(relay, replicas, cut(chance, bytes(changed)))
    respond(relay, replicas, cut(chance, b'"' + b"x" * (4 << 20)))
    assert 0 < relay("metrics")["covey_app_tokens_total"][0] <= 201e9


def unbegun():
    """A replica that ends fails only the streams that it has begun."""
    for key in ("prompt", "model"):
        relay, replicas = start("ab", key=key)
        for target, sent in (("/v1/chat/completions", b""), ("/v1/completions", STREAM), ("/v1/embeddings", b"")):
            client, server = begin(relay, replicas, target)
            server.send(sent)
            assert not select.select([client], [], [], 1.2 if sent else 0)[0]
            server.replica.kill()
            server.close()
            answer(take(*(each for each in replicas if each is not server.replica)), client, BODY)
            server.replica.start()

        client, server = begin(relay, replicas)
        server.send(STREAM + chunk(delta(content="a")))
        client.expect(STREAM + chunk(delta(content="a")))
        server.close()
        assert not client.rest()

        client, server = begin(relay, replicas)
        server.send(STREAM)
        client.close()
        assert not server.rest()  # it learns that the client has left
        server.close()

        client, server = begin(relay, replicas, "/v1/files")
        server.close()
        assert client.status() == 502
        relay.wait(in_flight=0, retries=3)

    relay, replicas = start("ab", key="")
    client, server = begin(relay, replicas)
    server.close()
    assert client.status() == 502


if __name__ == "__main__":
    run_case({case.__name__: case for case in (tokens, garbage, unbegun)}[sys.argv[1]])
