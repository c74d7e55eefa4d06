"""HTTP/2 from curl to a replica that speaks HTTP/1.1, directly and through a second relay, which is an HTTP/2 server: http2.py CASE"""

import random
import shutil
import socket
import struct
import subprocess
import sys
from pathlib import Path

from harness import cleanup, run_case, skip
from wires import OK, Relay, Replica, connect, request, take


def paths():
    """Yields a relay, and the replica behind it."""
    for is_chained, has_hop in ((False, False), (True, False), (True, True)):
        relay, replica = Relay(), Replica("a")
        if not shutil.which("curl"):
            skip("it needs curl")
        relay.route(replica)
        first = curl(relay)
        server = take(replica)
        assert server.head().startswith(b"PRI ")
        server.send(b"HTTP/1.1 505 Unsupported\r\n\r\n")
        server = take(replica)
        server.head()
        server.send(b"HTTP/1.1 204 None\r\nConnection: close\r\n\r\n")
        assert first.wait() == 0
        if is_chained:  # the outer relay tries HTTP/2 too, and stays with it
            inner, relay, host = relay, Relay(), Relay()
            (host if has_hop else relay)("offer", "inner", inner.port)
            relay("replicas", f"inner,{host('hop')}" if has_hop else "inner")
        yield relay, replica


def curl(relay, *options):
    for name in ("head", "body"):
        Path(name).write_bytes(b"")
    client = subprocess.Popen(["curl", "-s", "-m", "200", "--noproxy", "*", "--http2-prior-knowledge", "-D", "head", "-o", "body", *options,
                               f"http://127.0.0.1:{relay.port}/a%20b?c"])
    cleanup.callback(client.kill)
    return client


def translation():
    for relay, replica in paths():
        for seed in range(25):
            chance = random.Random(seed)
            sent, content = (chance.randbytes(chance.choice([0, 9, 20000, 700000])) for _ in range(2))
            Path("sent").write_bytes(sent)
            method, framing = chance.choice(["GET", "HEAD", "POST", "PUT"]), chance.choice(["length", "chunked", "close"])
            options = {"GET": ["-G"], "HEAD": ["-I"]}.get(method, ["-X", method, "--data-binary", "@sent"])
            client = curl(relay, "-H", "Cookie: a=1", "-H", "Cookie: b=2", "-H", "X-Own: é", *options)
            server = take(replica)
            head = server.head()
            assert head.startswith(f"{method} /a%20b?c HTTP/1.1\r\n".encode()) and "x-own: é\r\n".encode() in head, head
            assert b"cookie: a=1; b=2\r\n" in head and f"host: 127.0.0.1:{relay.port}\r\n".encode() in head, head
            if method[0] == "P":
                assert b"content-length: %d\r\n" % len(sent) in head
                server.expect(sent)
            fields, body = {"length": (f"Content-Length: {len(content)}\r\n", content), "close": ("", content),
                            "chunked": ("Transfer-Encoding: chunked\r\n", b"%x\r\n%s\r\n" % (len(content), content) * bool(content) + b"0\r\nSum: 7\r\n\r\n")}[framing]
            server.send(chance.choice([b"", b"HTTP/1.1 103 Hints\r\n\r\n"]))
            server.send(f"HTTP/1.1 201 Made\r\nConnection: close\r\nSet-Cookie: a\r\nSet-Cookie: b\r\n{fields}\r\n".encode() + body * (method != "HEAD"))
            server.close()
            assert client.wait() == 0, seed
            received = Path("head").read_bytes()
            assert b"HTTP/2 201" in received and b"set-cookie: a\r\nset-cookie: b\r\n" in received, (seed, received)
            assert method == "HEAD" or (Path("body").read_bytes() == content and (b"sum: 7" in received) == (framing == "chunked")), seed
        relay.wait(in_flight=0, failures=0, retries=0)


def interruptions():
    for relay, replica in paths():
        client, server = curl(relay, "-d", "x"), take(replica)
        server.head()
        server.send(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n")
        server.expect(b"x")
        server.close()
        assert client.wait() != 0, "a truncated response looks complete"

        client, server = curl(relay), take(replica)
        server.head()
        client.kill()
        assert not server.rest()
        relay.wait(in_flight=0)

        client, server = curl(relay, "-d", "x"), take(replica)
        server.close()
        assert client.wait() == 0 and b"HTTP/2 502" in Path("head").read_bytes()

        client, server = curl(relay, "-d", "x"), take(replica)
        relay("close")
        server.head()
        server.send(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nlast")
        assert client.wait() == 0 and Path("body").read_bytes() == b"last"


def early_answers():
    """A client that is still sending gets the gateway's refusal."""
    relay = Relay()
    if not shutil.which("curl"):
        skip("it needs curl")
    relay("app", "web", "token=unknown")
    Path("sent").write_bytes(b"x" * 600000)
    statuses = [(curl(relay, "--data-binary", "@sent").wait(), Path("head").read_bytes()[:10]) for _ in range(10)]
    assert statuses.count((0, b"HTTP/2 401")) >= 8, statuses  # the relay waits for only two seconds, and this process may pause


def frame(kind, flags=0, stream=0, payload=b""):
    return struct.pack(">I", len(payload))[1:] + struct.pack(">BBI", kind, flags, stream) + payload


def next_request(server):
    """Returns the stream of the next request, once its last frame has arrived."""
    while True:
        header = server.read(9)
        server.read(int.from_bytes(header[:3], "big"))
        if header[3] in (0, 1) and header[4] & 1:
            return int.from_bytes(header[5:], "big")


def choices():
    """No POST is lost to a program that speaks only HTTP/2, also when it refuses a stream. One with HTTP/1.1 gets that."""
    settings, refused, status_204 = frame(4), struct.pack(">I", 7), b"\x89"
    for is_known, host in ((False, None), (True, None), (True, Relay())):
        relay, replica = Relay(), Replica("a")
        if not shutil.which("curl"):
            skip("it needs curl")
        (host or relay)("offer", "a", replica.port, "token", 2 * is_known)
        relay("replicas", f"a,{host('hop')}" if host else "a")
        client, server = connect(relay.port, request("POST", body=b"x")), take(replica)
        if not is_known:
            server.send(settings)
            server, _ = take(replica), server
        for reply in (lambda stream: frame(3, 0, stream, refused), lambda _: frame(7, 0, 0, struct.pack(">II", 1, 0))):
            if server.socket.recv(3, socket.MSG_PEEK) == b"PRI":
                server.read(24)
                server.send(settings)
            server.send(reply(next_request(server)))
        last = take(replica)
        last.read(24)
        last.send(settings)
        last.send(frame(1, 5, next_request(last), status_204))
        assert client.status() == 204

    relay, replica = Relay(), Replica("a")
    relay("offer", "a", replica.port, "token", 1)
    relay("replicas", "a")
    caller, server = curl(relay, "-d", "x"), take(replica)
    assert server.head().startswith(b"POST ")
    server.send(OK)
    assert caller.wait() == 0


if __name__ == "__main__":
    run_case({case.__name__: case for case in (translation, interruptions, early_answers, choices)}[sys.argv[1]])
