"""Seeded tests of the relay: transparency.py CASE. COVEY_SIM_SEED selects one seed, and COVEY_SIM_SEEDS their number."""

import contextlib
import os
import random
import re
import sys

from harness import run_case, until
from wires import FORWARDED, OK, Relay, Replica, both_ways, connect, request, take

SEEDS = [int(os.environ["COVEY_SIM_SEED"])] if "COVEY_SIM_SEED" in os.environ else range(int(os.environ.get("COVEY_SIM_SEEDS", "80")))


@contextlib.contextmanager
def replayable(seed):
    try:
        yield
    except Exception:
        print(f"replay with COVEY_SIM_SEED={seed}")
        raise


def split(rng, data):
    cuts = sorted(rng.randrange(len(data) + 1) for _ in range(rng.choice([0, 0, 1, 3, 12])))
    return [data[begin:end] for begin, end in zip([0, *cuts], [*cuts, len(data)], strict=True)]


def content(rng):
    return rng.choice([request(), OK, b"0\r\n\r\n", b"x"]) + rng.randbytes(rng.choice([0, 0, 9, 9, 900, 900, 65500, 300000]))


def body_of(rng, framing):
    """Returns a header, and parts that must each arrive without waiting for the next."""
    parts = [content(rng) for _ in range(rng.randrange(4))] if framing != "none" else []
    if framing == "length":
        return f"content-LENGTH:  {sum(map(len, parts))} \r\n", parts
    if framing == "chunked":
        chunks = [rng.choice([b"%x", b"00%X", b'%x;a="b"']) % len(part) + b"\r\n" + part + b"\r\n" for part in parts]
        return "Transfer-Encoding: chunked\r\n", [*chunks, b"0\r\n" + rng.choice([b"", b"Sum: 1\r\nOther: 2\r\n"]) + b"\r\n"]
    return "", parts


class Conversation:
    """One client connection. The seed decides what both sides do, and `seen` records what they observe."""

    def __init__(self, seed, port, replica):
        self.rng, self.replica, self.seen = random.Random(seed), replica, []
        self.client = connect(port)
        while self.pipeline() if self.rng.random() < 0.15 else self.exchange():
            pass
        self.client.close()
        self.server.close()

    def carry(self, sender, receiver, data):
        sending = sender.send_later(split(self.rng, data))
        self.seen.append(receiver.read(len(data)))
        sending.join()

    def receive_head(self):
        self.server = take(self.replica)
        self.seen.append(self.server.head().replace(FORWARDED, b""))

    def disconnect(self, first, second):
        (first.reset if self.rng.random() < 0.5 else first.close)()
        self.seen.append(second.rest())

    def pipeline(self):
        bodies = [self.rng.choice([b"", request()]) for _ in range(self.rng.randint(2, 40))]
        self.client.send_later(split(self.rng, b"".join(request("PUT", f"/{i}", body=body) for i, body in enumerate(bodies))))
        for body in bodies:
            self.receive_head()
            self.seen.append(self.server.read(len(body)))
            self.server.send(OK)
            self.replica.idle.append(self.server)
        self.seen.append(self.client.read(len(OK) * len(bodies)))
        return True

    def exchange(self):
        """Returns true if the connection takes another request."""
        rng = self.rng
        method = rng.choice(["GET", "HEAD", "POST", "POST", "PUT", "DELETE", "PATCH", "PURGE"])
        headers, parts = body_of(rng, rng.choice(["none", "length", "chunked"]))
        extra = rng.choice(["", "", "", "Empty:\r\n", f"Cookie: {'é' * 9000}\r\n", "Expect: 100-continue\r\n", "Upgrade: websocket\r\n"])
        pieces = split(rng, request(method, rng.choice(["/", "/a%20b?c=d&e", "//../x"]), headers + extra))
        self.client.send_later(pieces if self.seen or method != "PURGE" else [b"".join(pieces)]).join()  # or a pause would start a tunnel
        self.receive_head()
        if "Expect" in extra:
            self.carry(self.server, self.client, b"HTTP/1.1 100 Continue\r\n\r\n")
        for part in parts:
            if rng.random() < 0.04:
                return self.disconnect(self.client, self.server)
            if rng.random() < 0.03:
                self.carry(self.server, self.client, b"HTTP/1.1 413 Too Large\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")
                self.server.close()
                return self.seen.append(self.client.rest())
            self.carry(self.client, self.server, part)
        return self.upgrade() if "Upgrade" in extra and rng.random() < 0.7 else self.respond(method)

    def respond(self, method):
        rng = self.rng
        if rng.random() < 0.05:
            return self.disconnect(self.client, self.server)
        if is_half_closed := rng.random() < 0.1:
            self.client.half_close()
            self.seen.append(self.server.rest())
        if rng.random() < 0.1:
            self.carry(self.server, self.client, b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n")
        status, framing = rng.choice([200, 200, 200, 204, 304, 404, 503]), rng.choice(["length", "chunked"] * 3 + ["close"])
        headers, parts = body_of(rng, framing)
        if method == "HEAD" or status in (204, 304):
            framing, parts = "none", []
        head = f"HTTP/1.1 {status} Any\r\nSet-Cookie: a\r\nSet-Cookie: b\r\n{headers}\r\n".encode()
        if framing == "length" and method in ("GET", "PUT", "DELETE"):
            head, parts = head + b"".join(parts), []  # the relay holds these for a retry; see routing.py
        self.carry(self.server, self.client, head)
        for part in parts:
            if rng.random() < 0.04 and not is_half_closed:
                return self.disconnect(self.client, self.server)
            if rng.random() < 0.04:
                self.server.close()
                return self.seen.append(self.client.rest())
            self.carry(self.server, self.client, part)
        if framing == "close":
            return self.disconnect(self.server, self.client)
        if is_half_closed:
            self.server.close()
            return self.seen.append(self.client.rest())
        self.replica.idle.append(self.server)
        return True

    def upgrade(self):
        ends = self.server, self.client
        self.carry(*ends, b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\r\n" + content(self.rng))
        for _ in range(self.rng.randint(1, 5)):
            ends = self.rng.choice([ends, ends[::-1]])
            self.carry(*ends, content(self.rng))
        if self.rng.random() < 0.5:
            ends[1].half_close()
            self.seen.append(ends[0].rest())
            self.carry(*ends, content(self.rng))
        self.disconnect(*ends)


def conversations():
    """Both sides observe the same directly, through one relay, and through two."""
    direct, ways = Replica("direct"), list(both_ways())
    for seed in SEEDS:
        with replayable(seed):
            expected = Conversation(seed, direct.port, direct).seen
            for relay, replica, _ in ways:
                for step, pair in enumerate(zip(Conversation(seed, relay.port, replica).seen, expected, strict=True)):
                    assert pair[0] == pair[1], (step, [each and each[:200] for each in pair])
                relay.wait(in_flight=0, waiting=0, retries=0)
    for _, _, host in ways:
        until(lambda host=host: host("users", "a") == 0)


def leftover(data):
    """Returns what a lenient server would find after the first request."""
    head, rest = re.split(rb"\r?\n\r?\n", data, maxsplit=1)
    lengths = re.findall(rb"(?im)^\s*content-length\s*:\s*(\S*)", head)
    codings = re.findall(rb"(?im)^\s*transfer-encoding\s*:", head)
    assert len(lengths) + len(codings) <= 1, head
    if not codings:
        return rest[int(lengths[0]) if lengths else 0:]
    while rest:
        line, _, rest = rest.partition(b"\n")
        if (size := int(line.partition(b";")[0], 16)) == 0:
            return b"".join(re.split(rb"(?m)^\r?\n", rest, maxsplit=1)[1:])
        rest = rest[size + 2:]
    return b""


def outcome(relay, replica, pieces):
    client = connect(relay.port)
    client.send_later(pieces).join()
    client.half_close()
    received = None
    if server := take(replica, unless=client):
        received = server.rest()
        server.close()
    response = client.rest()
    client.close()
    assert response or not received or leftover(received) == b"", received
    return response or received


def mutations():
    """A damaged request is refused, or reaches the replica as at most one request, however it is split."""
    relay, replica = Relay(), Replica("a")
    relay.route(replica)
    samples = [request("POST", body=b"hello"),
               request("POST", headers="Transfer-Encoding: chunked\r\n") + b"5;a=b\r\nhello\r\n1\r\nx\r\n0\r\nSum: 1\r\n\r\n"]
    words = [b"", b"\r", b"\n", b"\r\n", b" ", b"\t", b"\0", b"0", b"f" * 16, b"-", b",", b";", b'"', b":", b"\xff",
             b"\r\nContent-Length: 3", b"\r\nTransfer-Encoding: chunked"]
    for seed in SEEDS:
        rng = random.Random(seed)
        for sample in samples:
            data = bytearray(sample)
            for _ in range(rng.randint(1, 2)):
                at = rng.randrange(len("POST /"), len(data))
                data[at:at + rng.randrange(3)] = rng.choice(words)
            data += request()
            with replayable(seed):
                assert outcome(relay, replica, [data]) == outcome(relay, replica, split(rng, data)), data


if __name__ == "__main__":
    run_case({"conversations": conversations, "mutations": mutations}[sys.argv[1]])
