"""What the relay refuses, changes and passes on: protocol.py CASE"""

import contextlib
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from harness import run_case, until
from wires import OK, TIMEOUT, Relay, Replica, Wire, answer, both_ways, connect, request, take

CHUNKED = "Transfer-Encoding: chunked\r\n"


def framing():
    relay, replica, _ = next(both_ways())
    length = "Content-Length: 3\r\n"
    for lines in (length + CHUNKED, CHUNKED + length, length * 2, CHUNKED * 2, "Content-Length: 3, 3\r\n", "Content-Length: +3\r\n",
                  f"Content-Length: {2**64 + 3}\r\n", "Content-Length : 3\r\n", "Transfer-Encoding: gzip\r\n", "Host: other\r\n",
                  "Transfer-Encoding: chunked, identity\r\n", "A: b\r\n " + length, "A: b\n" + length, "A: b\r" + length, "A: \0\r\n"):
        client = connect(relay.port, request("POST", headers=lines) + b"abc")
        assert take(replica, unless=client) is None and client.status() == 400, lines
    assert connect(relay.port, f"POST / HTTP/1.0\r\n{CHUNKED}\r\n0\r\n\r\n".encode()).status() == 400
    assert connect(relay.port, request(headers=f"A: {'b' * 70000}\r\n")).status() == 431
    for body in (b"1\r\nab\r\n", b"1\na\r\n", b"0x1\r\na\r\n", b"\r\n", b"1" + b"0" * 16 + b"\r\n\r\n", b"1;a\rb\r\na\r\n", b"0\r\nA b\r\n\r\n"):
        client = connect(relay.port, request("POST", headers=CHUNKED))
        server = take(replica)
        client.send(body + b"0\r\n\r\n")
        assert client.status() == 400 and server.rest() is None, body
    for lines in (length + CHUNKED, length + "Content-Length: 4\r\n", "Transfer-Encoding: gzip\r\n" + length):
        client, server = connect(relay.port, request()), take(replica)
        server.send(f"HTTP/1.1 200 OK\r\n{lines}\r\nabc".encode())
        assert client.status() == 502, lines


def headers():
    for relay, replica, _ in both_ways():
        claims = "x-forwarded-for: one\r\nA: b\r\nX_Forwarded_For: two\r\nX-Forwarded-Host: c\r\nForwarded: for=d\r\nX-Real-IP: e\r\n"
        client = connect(relay.port, request(headers=claims), source="127.0.0.7")
        assert answer(take(replica), client) == request(headers="A: b\r\nX-Forwarded-For: 127.0.0.7\r\n")
        used = set()
        for _ in range(20):
            client, server = connect(relay.port, request(headers="Connection: close\r\n")), take(replica)
            assert b"close" not in server.head()
            server.send(b"HTTP/1.1 204 None\r\nConnection: keep-alive\r\nKeep-Alive: timeout=5\r\n\r\n")
            assert client.rest() == b"HTTP/1.1 204 None\r\nConnection: close\r\n\r\n"
            replica.idle.append(server)
            used.add(server)
        assert len(used) < 20, "connections to the replica are not kept alive"
        for response in (b"HTTP/1.0 200 OK\r\n\r\nold", b"HTTP/1.1 200 OK\n\nfrom a shell", b"HTTP/1.1 200\r\n\r\nno reason"):
            client, server = connect(relay.port, b"GET / HTTP/1.0\r\n\r\n"), take(replica)
            server.head()
            server.send(response)
            server.close()
            assert client.rest() == response


def hops():
    """RFC 9110, section 7.6.1."""
    relay, replica, _ = next(both_ways())
    for sent, passed in (("Connection: x-a , X-B\r\nX-A: 1\r\nX-C: 3\r\nx-b: 2\r\n", "X-C: 3\r\n"),
                         ("Keep-Alive: timeout=9\r\nProxy-Connection: keep-alive\r\nTE: gzip\r\n", ""), ("TE: trailers\r\n", "TE: trailers\r\n"),
                         ("Connection: Host, Content-Length, X-Forwarded-For\r\nContent-Length: 0\r\n", "Content-Length: 0\r\n"),
                         ("Connection: keep-alive, upgrade\r\nUpgrade: websocket\r\n", "Upgrade: websocket\r\nConnection: Upgrade\r\n"),
                         ("Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AA\r\n", "")):
        client, server = connect(relay.port, request(headers=sent)), take(replica)
        assert server.head() == request(headers=passed + "X-Forwarded-For: 127.0.0.1\r\n"), sent
        server.send(OK.replace(b"\r\n\r\n", b"\r\nConnection: keep-alive, X-R, content-length\r\nx-r: 1\r\nKeep-Alive: timeout=600\r\n\r\n"))
        client.expect(OK)
        server.close()
    client, server = connect(relay.port, b"GET / HTTP/1.0\r\nConnection: Keep-Alive\r\n\r\n"), take(replica)
    assert b"Connection: keep-alive" in server.head()
    server.send(OK)
    assert b"Connection: keep-alive" in client.head()


def closers():
    """A POST gets no connection that has answered an error, or that is near the age at which the program has closed another."""
    relay, replica, _ = next(both_ways())

    def call(method, response=OK):
        client, server = connect(relay.port, request(method)), take(replica)
        server.head()
        server.send(response)
        client.expect(response)
        replica.idle.append(server)
        return server

    until(lambda: call("GET") is call("POST"), pause=0)
    for status in (b"404", b"500"):
        assert call("GET", OK.replace(b"200", status)) is not call("POST")
    for _ in range(5):  # a keep-alive of 50 ms
        kept = call("GET")
        time.sleep(0.05)
        replica.idle.remove(kept)
        kept.half_close()
        kept.rest()
    kept = call("GET")
    time.sleep(0.5)
    assert call("POST") is not kept


def isolation():
    """A connection on which the replica may be out of step serves no other client."""
    for relay, replica, _ in both_ways():
        missing = OK.replace(b"200", b"404")
        for sent, response, surplus in ((request(), OK, missing), (request("HEAD"), OK[:-2], b""), (request(body=request()), OK, b""),
                                        (request("POST", body=request()), missing, b"")):
            first, server = connect(relay.port, sent), take(replica)
            server.head()
            server.send(response + surplus)
            first.expect(response)
            second = connect(relay.port, request())
            answer(take(replica), second)  # `server` is not among the connections that it watches


def reuse():
    """A POST is not risked on a connection that the program may be about to close, but gets kept ones in the end."""
    def is_reused(relay, replica):
        known = list(replica.idle)
        client, server = connect(relay.port, request("POST")), take(replica)
        answer(server, client)
        return server in known

    relay, first_uses = Relay(), []
    for name in "abcde":  # a pause of this process looks like a kept connection
        replica = Replica(name)
        relay.route(replica)
        first_uses.append(is_reused(relay, replica) or is_reused(relay, replica))
    assert not all(first_uses)
    until(lambda: is_reused(relay, replica), pause=0.02)


def tunnels():
    for kind, (relay, replica, host) in [(kind, each) for kind in ("tcp", "mixed") for each in both_ways()]:
        assert connect(relay.port, b"\x16\x03\x01\x02\x00").status() == 400, "the protocol is guessed"
        relay("app", "web", kind)
        relay.route(replica, host=host if host is not relay else None)
        if kind == "tcp":  # its program may speak first
            client = connect(relay.port)
            server = Wire(replica.listener.accept()[0])
            server.send(b"220 hello")
            server.close()
            assert client.rest() == b"220 hello"
            client.close()
        for opening in (b"\x16\x03\x01\x02\x00", b"GET key\r\n", b"*1\r\n$4\r\nPING\r\n", b"{}", *[b"ping", request()] * (kind == "tcp")):
            client, server = connect(relay.port, opening), take(replica)
            server.expect(opening)
            client.send(request())
            client.half_close()
            assert server.rest() == request()
            relay.wait(in_flight=1)
            server.send(b"bye")
            server.close()
            assert client.rest() == b"bye"
    for relay, replica, _ in both_ways():
        client, server = connect(relay.port, request("CONNECT", "app:1") + b"early"), take(replica)
        server.head()
        server.send(b"HTTP/1.1 200 OK\r\n\r\n")
        assert client.status() == 200
        server.expect(b"early")


def backpressure():
    """A sender stalls while nobody reads, and nothing is lost when it ends."""
    block = bytes(range(256)) * 4096
    for relay, replica, _ in both_ways():
        client, server = connect(relay.port, request("PUT", headers=f"Content-Length: {1 << 40}\r\n")), take(replica)
        server.head()
        server.send(b"HTTP/1.1 200 OK\r\n\r\n")
        client.head()
        for sender, receiver in ((client, server), (server, client)):
            sent = 0
            sender.socket.settimeout(0.3)
            with contextlib.suppress(TimeoutError):
                while sent < 256 << 20:
                    sent += sender.socket.send(block[sent % 256:])
            assert sent < 256 << 20
            sender.socket.settimeout(TIMEOUT)
            sender.half_close()
            assert receiver.rest() == (block * (sent // len(block) + 1))[:sent]


def probes():
    relay, replica = Relay(), Replica("a")
    assert relay("probe", replica.port, 100000) == ""
    with ThreadPoolExecutor() as pool:
        for response, failure in ((OK, ""), (b"HTTP/1.1 103 Hints\r\n\r\nHTTP/1.0 302 Found\r\n\r\n", "GET /up got status 302"),
                                  (OK.replace(b"200", b"503"), "GET /up got status 503"), (b"", "GET /up was closed without a response"),
                                  (b"-ERR unknown command", "GET /up got a response that is not HTTP")):
            result = pool.submit(relay, "probe", replica.port, 100000, "/up", "token")
            server = take(replica)
            assert b"\r\nAuthorization: Bearer token\r\n" in server.head()
            server.send(response)
            server.close()
            assert result.result() == failure
    assert "no response within 50 ms" in relay("probe", replica.port, 50, "/up")
    assert "control character" in relay("probe", replica.port, 50, "/\x01")
    replica.kill()
    assert "nothing accepts" in relay("probe", replica.port, 1000000)


if __name__ == "__main__":
    run_case({case.__name__: case for case in (framing, headers, hops, isolation, reuse, closers, tunnels, backpressure, probes)}[sys.argv[1]])
