"""Routing by the beginning of a prompt: prompts.py CASE"""

import json
import random
import sys

from harness import run_case
from wires import Relay, Replica, answer, connect, request, take

LONG_MS = 600000
PIECES = ["word ", "é", "\\", '"', "\n", '"messages":', '"model":"x"}', "]", "{", ",", "日本"]


def start(names, max_requests=0, key="prompt"):
    relay, replicas = Relay(), [Replica(name) for name in names]
    relay.route(*replicas)
    relay("options", max_requests, 99, LONG_MS, key)
    return relay, replicas


def text(chance, pieces):
    return "".join(chance.choices(PIECES, k=pieces))


def chat(*contents, model="m"):
    return json.dumps({"model": model, "messages": [{"role": "user", "content": each} for each in contents]}).encode()


def ask(relay, replicas, body):
    """Returns the name of the replica that gets the body, which must arrive unchanged. The client sends it in pieces."""
    whole = request("POST", body=body)
    client = connect(relay.port)
    sender = client.send_later([whole[at:at + 1000] for at in range(0, len(whole), 1000)])
    server = take(*replicas)
    answer(server, client, body)
    sender.join()
    client.close()
    return server.replica.name


def prefixes():
    """The model: new conversations take turns, and each stays where it began, whatever else its requests contain."""
    relay, replicas = start("abc")
    chance = random.Random(1)
    preamble = text(chance, 100)
    conversations = []
    for number in range(18):
        member = chance.choice(["messages", "prompt", "input"])
        encoder = json.JSONEncoder(ensure_ascii=chance.random() < 0.5, indent=chance.choice([None, 1]))
        first = text(chance, 20000 if number % 6 == 5 else 1500)  # the long ones exceed what the relay reads
        conversations.append((member, encoder, [preamble, first], list[str]()))
    for member, encoder, turns, homes in conversations + chance.choices(conversations, k=90):
        nested = {member: [text(chance, 90)], "model": chance.random()}
        others = [("model", "m"), ("seed", chance.random()), ("user", text(chance, 9)), ("extra", nested)]
        chance.shuffle(others)
        prompt = [{"role": "user", "content": each} for each in turns] if member == "messages" else "".join(turns)
        others.insert(len(others) if len(turns[1]) > 20000 else chance.randrange(len(others) + 1), (member, prompt))
        homes.append(ask(relay, replicas, encoder.encode(dict(others)).encode()))
        turns.append(text(chance, 100))
    assert all(len(set(homes)) == 1 for *_, homes in conversations), [homes for *_, homes in conversations]
    assert sorted(homes[0] for *_, homes in conversations) == sorted("abc" * 6)

    prompt = text(chance, 500)
    homes = [ask(relay, replicas, chat(prompt, model=model)) for model in "xyzzyx"]
    assert sorted(homes[:3]) == list("abc") and homes == homes[::-1], homes


def overload():
    chance = random.Random(2)
    for max_requests, kept in ((0, 3), (2, 2)):
        relay, replicas = start("ab", max_requests)
        prompt = text(chance, 500)
        body = chat(prompt)
        busy = [(connect(relay.port, request("POST", body=body)), take(*replicas)) for _ in range(kept + 1)]
        *home, other = (server.replica for _, server in busy)
        assert len(set(home)) == 1 and other not in home
        for client, server in busy:
            answer(server, client, body)
        relay.wait(in_flight=0)
        client, server = connect(relay.port, request("POST", body=body)), take(*replicas)
        assert ask(relay, replicas, body) != server.replica.name  # both have it now, so the load decides
        answer(server, client, body)

        longer = chat(prompt, text(chance, 500))
        name = ask(relay, replicas, longer)
        assert {ask(relay, replicas, longer) for _ in range(3)} == {name}
        [lost] = [each for each in replicas if each.name == name]
        replicas.remove(lost)
        relay.route(*replicas)
        assert ask(relay, replicas, longer) != name


def bodies():
    """No body is changed or held back for long, whatever it is."""
    relay, replicas = start("ab")
    chance = random.Random(3)
    valid = chat(text(chance, 200))
    for body in (b'"', b'{"prompt":', b'{"prompt":"\\', b"[" * 70000, b"}" * 999, *(valid[:chance.randrange(1, 999)] for _ in range(30))):
        ask(relay, replicas, body)
    for _ in range(150):
        changed = bytearray(valid)
        for _ in range(5):
            changed[chance.randrange(len(changed))] = chance.choice(b'"\\{}[]:,\0\xff')
        ask(relay, replicas, bytes(changed))

    chunks = b"2\r\n{}\r\n0\r\n\r\n"
    for headers, body in (("", b""), ("Expect: 100-continue\r\nContent-Length: 2\r\n", b"{}"), ("Transfer-Encoding: chunked\r\n", chunks),
                          ("Content-Length: 2\r\n", b"{}")):
        client, server = connect(relay.port, request("POST", headers=headers)), take(*replicas)
        client.send(body)
        answer(server, client, body)

    client = connect(relay.port, request("POST", body=valid) * 2)
    for _ in range(2):
        answer(take(*replicas), client, valid)
    leaving = connect(relay.port, request("POST", body=valid)[:-1])
    relay.wait(in_flight=1)
    leaving.reset()
    relay.wait(in_flight=0)


def models():
    relay, replicas = start("abc", key="model")
    chance = random.Random(4)
    homes: dict[str, set[str]] = {}
    for _ in range(150):
        model = f"org/model-{chance.randrange(20)}"
        members = [("model", model), ("prompt", text(chance, 50)), ("extra", {"model": chance.random()})]
        chance.shuffle(members)
        body = json.dumps(dict(members), indent=chance.choice([None, 1]), separators=chance.choice([None, (",", ":")]))
        homes.setdefault(model, set()).add(ask(relay, replicas, body.encode()))
    assert all(len(each) == 1 for each in homes.values()) and set().union(*homes.values()) == set("abc"), homes
    for model, home in list(homes.items())[:6]:  # the OpenAI client writes the model last
        body = json.dumps({"messages": [text(chance, 60000)], "model": model}).replace("/", "\\/")
        assert {ask(relay, replicas, body.encode())} == home
    assert {ask(relay, replicas, b'{"model":null}') for _ in range(3)} == set("abc")


if __name__ == "__main__":
    run_case({case.__name__: case for case in (prefixes, overload, bodies, models)}[sys.argv[1]])
