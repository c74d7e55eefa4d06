"""Where the relay sends requests, also when replicas and hosts fail: routing.py CASE"""

import itertools
import signal
import socket
import sys
import time
from collections import Counter

from harness import run_case, until
from wires import OK, Relay, Replica, Wire, answer, both_ways, connect, request, take

LONG_MS = 600000
NUMBERS = itertools.count()
IDLE = {"in_flight": 0, "ejected": 0}
EJECTED = {"in_flight": 0, "ejected": 1}


def ask(relay, replicas, data, source="127.0.0.1"):
    """Returns the name of the replica that answers."""
    client, server = connect(relay.port, data, source), take(*replicas)
    answer(server, client)
    client.close()
    return server.replica.name


def balance():
    relay, replicas = Relay(), [Replica(name) for name in "abc"]
    relay.route(*replicas)
    assert Counter(ask(relay, replicas, request()) for _ in range(9)) == Counter("abc" * 3)
    busy = [(connect(relay.port, request()), take(*replicas)) for _ in range(5)]
    [(free, count)] = Counter(server.replica.name for _, server in busy).most_common()[2:]
    assert count == relay("load")[free]["in_flight"] == 1
    assert {ask(relay, replicas, request()) for _ in range(5)} == {free}
    relay.route()
    for client, server in busy:
        answer(server, client)
    assert free not in relay.wait(in_flight=0)


def keys():
    one, other, replicas = Relay(), Relay(), [Replica(name) for name in "abc"]
    one.route(*replicas)
    other.route(*reversed(replicas))
    one("options", 0, 9, LONG_MS, "header:User")

    def owners(relay, make):
        return "".join(ask(relay, replicas, make(i)) for i in range(40))

    before = owners(one, lambda i: request(headers=f"user: /{i}\r\n"))
    assert min(before.count(name) for name in "abc") >= 7, before
    for key, make in (("cookie:id", lambda i: request(headers=f"Cookie: xid=1\r\nCookie: a=b; id=/{i}\r\n")),
                      ("query:id", lambda i: request(target=f"/?xid=1&id=%2F{i}")), ("query:a!", lambda i: request(target=f"/?a%21=/{i}")),
                      ("path", lambda i: request(target=f"/{i}?a"))):
        other("options", 0, 9, LONG_MS, key)
        assert owners(other, make) == before, key
    assert set(owners(one, lambda _: request())) == set("abc")
    other("options", 0, 9, LONG_MS, "client")
    by_client = [ask(other, replicas, request(), f"127.0.0.{i % 10 + 1}") for i in range(20)]
    assert by_client[:10] == by_client[10:] and len(set(by_client)) > 1
    replicas.pop().kill()
    after = owners(one, lambda i: request(headers=f"user: /{i}\r\n"))
    assert all(old in (new, "c") for old, new in zip(before, after, strict=True))
    for key in ("header", "header:", "path:x", "body:x", "cookie:a;b"):
        assert "cannot route by" in one("options", 0, 9, LONG_MS, key)


def waiting():
    relay, first, second = Relay(), Replica("a"), Replica("b")
    relay("options", 1, 4, LONG_MS)
    clients = []
    for i in range(4):
        clients.append(connect(relay.port, request("POST", f"/{i}")))
        relay.wait(waiting=i + 1, demands=1)
    assert connect(relay.port, request()).status() == 503
    clients[1].close()
    clients[3].half_close()
    assert relay.wait(waiting=3)["seconds"] > 0
    relay.route(first)
    slow = take(first)
    relay.wait(waiting=2, in_flight=1)
    relay.route(first, second)
    for i in (2, 3):
        assert answer(take(second), clients[i]).startswith(b"POST /%d " % i)
    answer(slow, clients[0])

    relay.route()
    held = connect(relay.port, request("HEAD"))
    relay.wait(waiting=1)
    relay("refusing", 1)
    assert held.status() == connect(relay.port, request()).status() == 503 and held.rest() == b""
    relay("refusing", 0)
    relay("options", 1, 4, 30)
    assert connect(relay.port, request()).head().startswith(b"HTTP/1.1 503 Service Unavailable\r\nCovey-Error: unavailable\r\n")
    relay("options", 1, 4, LONG_MS)
    relay.route(first)
    busy = connect(relay.port, request())
    slow = take(first)
    relay("options", 1, 4, 30)
    assert connect(relay.port, request()).head().startswith(b"HTTP/1.1 503 Service Unavailable\r\nCovey-Error: overloaded\r\n")
    answer(slow, busy)


def burst():
    """Requests wait in order, not in the kernel's retries, for a program with one thread and a short listen backlog."""
    for relay, replica, host in both_ways():
        replica.listener.listen(2)
        clients = []
        for i in range(60):
            clients.append(connect(relay.port, request("POST", f"/{i}")))
            if host is relay:
                relay.wait(in_flight=i + 1)
        order = []
        for _ in clients:
            server = Wire(replica.listener.accept()[0])
            order.append(int(server.head().split()[1][1:]))
            server.send(OK)
            server.close()
            clients[order[-1]].expect(OK)
        assert (order if host is relay else sorted(order)) == list(range(60)), order
        relay.wait(failures=0)


def starvation():
    """A program that serves one connection until it closes gets to the next one, although the first is in constant use."""
    for relay, replica, _ in both_ways():
        first, server = connect(relay.port, request()), take(replica)
        server.head()
        second = connect(relay.port, request("POST"))
        relay.wait(in_flight=2)
        for _ in range(500):
            server.send(OK)
            first.expect(OK)
            first.send(request())
            if not server.socket.recv(1, socket.MSG_PEEK):
                break
            server.head()
            time.sleep(0.01)
        else:
            raise AssertionError("the second connection never gets its turn")
        for client in (second, first):
            server = Wire(replica.listener.accept()[0])
            server.head()
            server.send(OK)
            client.expect(OK)


def retries():
    """A request is repeated once after its replica's death, if HTTP allows that, and never while that replica lives."""
    for relay, replica, host in both_ways():
        def fail(method, size, begun=b"", deaths=1, end=Wire.close, relay=relay, host=host):
            """Returns the client, and its request at the next replica or None."""
            replicas = [Replica(f"r{next(NUMBERS)}") for _ in range(3)]
            relay.route(*replicas, host=host if host is not relay else None)
            client = connect(relay.port)
            client.send_later([request(method, body=b"x" * size)])
            for _ in range(max(deaths, 1)):
                server = take(*replicas)
                server.head()
                server.read(size)
                server.send(begun)
                if deaths:
                    replicas.remove(server.replica)
                    server.replica.kill()
                end(server)
            return client, take(*replicas, unless=client)

        for end in (Wire.reset, Wire.close):
            client, server = fail("PUT", 300000, OK[:20], end=end)
            answer(server, client, b"x" * 300000)
        assert any(fail("GET", 0, OK[:-1])[1] for _ in range(5))  # not if this process pauses for longer than a response is held
        for method, size, deaths in (("POST", 1, 1), ("PATCH", 0, 1), ("PUT", 2 << 20, 1), ("GET", 0, 2), ("GET", 0, 0), ("PUT", 1, 0)):
            client, server = fail(method, size, deaths=deaths)
            assert server is None and client.status() == 502, (method, deaths)

        spare = Replica("b")
        replica.kill()
        relay.route(replica, spare, host=host if host is not relay else None)
        assert [ask(relay, [spare], request("POST")) for _ in range(4)] == ["b"] * 4
        relay.wait(a=EJECTED)
        replica.start()
        until(lambda relay=relay, both=(replica, spare): ask(relay, both, request("POST")) == "a", pause=0.05)


def withdrawal():
    for relay, replica, host in both_ways():
        client, server = connect(relay.port, request("POST")), take(replica)
        ask(relay, [replica], request())
        host("withdraw", "a")
        until(lambda host=host: host("users", "a") == 1, pause=0.01)
        late = connect(relay.port, request("POST"))
        relay.wait(waiting=1)
        answer(server, client)
        until(lambda host=host: host("users", "a") == 0, pause=0.01)
        assert server.rest() == b""
        host("offer", "a", replica.port)
        answer(take(replica), late)
        relay.wait(failures=0)


def silence():
    """A stopped process closes nothing and answers nothing, like a host that has vanished."""
    relay, host, far, near = Relay(), Relay(), Replica("a"), Replica("b")
    relay.route(far, host=host)
    (reader, slow), (writer, server), (streamed, stream) = [(connect(relay.port, request(each)), take(far)) for each in ("GET", "POST", "POST")]
    address = host("hop")
    host.child.send_signal(signal.SIGSTOP)
    relay("offer", "b", near.port)
    relay("replicas", f"a,{address}", "b")
    relay.wait(a={"in_flight": 3, "ejected": 1})
    assert [ask(relay, [near], request("POST")) for _ in range(3)] == ["b"] * 3
    host.child.send_signal(signal.SIGCONT)
    answer(slow, reader)
    answer(server, writer)
    relay.wait(a={"in_flight": 1, "ejected": 0})

    stream.send(b"HTTP/1.1 200 OK\r\n\r\n")
    streamed.head()
    host.child.kill()
    host.child.wait()
    assert streamed.rest() is None, "a truncated response looks complete"


def lost():
    """A request that cannot be retried does not wait for a silent host for ever."""
    _, (relay, replica, host) = both_ways()
    client, server = connect(relay.port, request("POST")), take(replica)
    host.child.send_signal(signal.SIGSTOP)
    assert client.status() == 502
    host.child.send_signal(signal.SIGCONT)
    assert server.rest() is None
    relay.wait(a=IDLE)


def secrets():
    relay, host, replica = Relay(), Relay(), Replica("a")
    host("offer", "a", replica.port)
    address, secret = host("hop").split(",")
    relay("refusing", 1)
    for wrong in (f"a,{address},{'0' * 64}", f"a,{address},", f"a,{address},short", f"{replica.port},{address},{secret}"):
        relay("replicas")
        relay("replicas", wrong)
        client = connect(relay.port, request())
        assert take(replica, unless=client) is None and client.status() == 503
    assert b"HTTP" not in (connect(int(address.rpartition(":")[2]), request()).rest() or b"")
    assert host("users", "a") == 0 and not replica.idle
    relay("refusing", 0)
    relay.route(replica, host=host)
    assert ask(relay, [replica], request()) == "a"


def closing():
    relay, replica, _ = next(both_ways())
    idle = connect(relay.port, request())
    answer(take(replica), idle)
    busy, server = connect(relay.port, request()), take(replica)
    relay("close")
    assert idle.rest() == b"" and relay("load")["in_flight"] == 1
    server.send(OK)
    assert busy.rest() == OK.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n")
    relay.wait(in_flight=0)


if __name__ == "__main__":
    CASES = (balance, keys, waiting, burst, starvation, retries, withdrawal, silence, lost, secrets, closing)
    run_case({case.__name__: case for case in CASES}[sys.argv[1]])
