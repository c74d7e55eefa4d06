"""Logins, CORS, prefixes, the request timeout and the access log: browsers.py CASE"""

import re
import sys
import time

from access import BEARER, NEW, TOKEN, add_app, basic, outcome
from harness import run_case, until
from wires import OK, Relay, answer, connect, request, take

PAGE = "Accept: text/html\r\nSec-Fetch-Mode: navigate\r\n"
UPGRADE = "Connection: Upgrade\r\nUpgrade: websocket\r\n"


def own_head(relay, **parts):
    return connect(relay.port, request(**parts)).head().decode()


def relayed_head(relay, replica, data, fields=""):
    client, server = connect(relay.port, data), take(replica)
    server.head()
    server.send(OK.replace(b"OK\r\n", f"OK\r\n{fields}".encode()))
    head = client.head().decode()
    replica.idle.append(server)
    return head


def login():
    relay = Relay()
    other = add_app(relay, "other", "prefix=/other", f"token={TOKEN}")
    replica = add_app(relay, "web", "prefix=/web", f"token={TOKEN}", "origin=https://friend")
    relay("offer", "web", replica.port, TOKEN)  # it checks the token too
    client = connect(relay.port, request(target="/web/", headers=PAGE))
    assert client.status() == 401 and b'type="password"' in client.rest()
    assert " 401 " in own_head(relay, target="/web/", headers="Authorization: Bearer wrong\r\nCovey-Login: 1\r\n")
    head = own_head(relay, target="/web/", headers=BEARER + "Covey-Login: 1\r\n")
    [cookie] = re.findall(r"Set-Cookie: (\S+); Path=/web; HttpOnly; SameSite=Lax\r", head)
    assert " 200 " in head and TOKEN not in head
    assert cookie in relayed_head(relay, replica, request(target=f"/web/?token={TOKEN}", headers=PAGE))

    shown = f"Cookie: a=1; {cookie}; b=2\r\n"
    client, server = connect(relay.port, request("POST", "/web/", shown + "Origin: http://app\r\n")), take(replica)
    head = server.head().decode()
    assert "Cookie: a=1; b=2\r\n" in head and BEARER in head
    server.send(OK)
    assert client.status() == 200
    replica.idle.append(server)
    for target, headers, wanted in (("/other/", shown, 401), ("/web/", shown + "Origin: http://app:81\r\n", 401),
                                    ("/web/", shown + "Origin: null\r\n", 401), ("/web/", f"Cookie: {cookie[:-1]}x\r\n", 401)):
        assert outcome(relay, [replica, other], request("POST", target, headers)) == wanted, headers
    assert "Credentials: true" in relayed_head(relay, replica, request("POST", "/web/", shown + "Origin: https://friend\r\n"))

    client, server = connect(relay.port, request(target="/web/socket", headers=shown + UPGRADE)), take(replica)
    server.head()
    server.send(b"HTTP/1.1 101 Switching Protocols\r\n" + UPGRADE.encode() + b"\r\n")
    assert client.status() == 101
    relay("tokens", NEW, TOKEN)
    client.send(b"frame")
    server.expect(b"frame")
    relay("tokens", NEW)
    assert not client.rest(), "a WebSocket outlasts its token"
    assert outcome(relay, [replica], request(target="/web/", headers=shown)) == 401


def accidents():
    for token, accidental in (("1", ["DNT: 1", "Cookie: consent=1", "Idempotency-Key: 1", "X-Auth-Version: 1", "Authorization: Digest nc=1"]),
                              ("gzip", ["Accept-Encoding: br, gzip"]), ("app", ["X-Client: app"]),
                              ("application/json", ["Accept: application/json", "Content-Type: application/json"]),
                              (TOKEN, [f"Referer: http://app/?token={TOKEN}"])):
        relay = Relay()
        replica = add_app(relay, "web", f"token={token}")
        for header in (*accidental, "A: b"):
            assert outcome(relay, [replica], request(headers=header + "\r\n")) == 401, header
        assert len(token) >= 16 or outcome(relay, [replica], request(target=f"/?page={token}")) == 401
        for header in (f"Authorization: Bearer {token}\r\n", basic(token), f"X-API-Key: {token}\r\n", f"Cookie: a=b; token={token}\r\n"):
            assert outcome(relay, [replica], request(headers=header)) == "web", header
        assert outcome(relay, [replica], request(target=f"/?a=b&access_token={token}")) == "web"


def cors():
    relay = Relay()
    replica = add_app(relay, "web", "origin=https://friend", f"token={TOKEN}")
    asking = "Access-Control-Request-Method: PUT\r\nAccess-Control-Request-Headers: authorization\r\n"
    head = own_head(relay, method="OPTIONS", headers=asking + "Origin: https://friend\r\n")
    assert " 204 " in head and "Allow-Origin: https://friend\r\n" in head and "Allow-Headers: authorization" in head
    for method, status in (("OPTIONS", " 403 "), ("PUT", " 401 ")):
        head = own_head(relay, method=method, headers=asking + "Origin: https://friend.other\r\n")
        assert status in head and "Allow-Origin" not in head
    own = "Access-Control-Allow-Origin: *\r\nMcp-Session-Id: 1\r\n"
    head = relayed_head(relay, replica, request(headers=BEARER + "Origin: https://friend\r\n"), own)
    assert re.findall(r"Allow-Origin: (\S+)", head) == ["https://friend"] and "Expose-Headers: Mcp-Session-Id" in head and "Vary: Origin" in head
    assert "Allow-Origin" not in relayed_head(relay, replica, request(headers=BEARER + "Origin: https://other\r\n"), own)
    relay = Relay()
    head = relayed_head(relay, add_app(relay, "web", "origin=*"), request(headers="Origin: https://any\r\n"))
    assert "Allow-Origin: *" in head and "Credentials" not in head


def prefixes():
    for keeps in ("", "keep-prefix"):
        relay = Relay()
        replica = add_app(relay, "web", "prefix=/web", keeps)
        for target, location in (("/web", "/web/"), ("/web?a=/b", "/web/?a=/b")):
            head = own_head(relay, target=target)
            assert " 307 " in head and f"Location: {location}\r\n" in head
        for sent in (request("POST", "/web"), request(target="/web", headers="Accept: text/event-stream\r\n")):
            client = connect(relay.port, sent)
            head = answer(take(replica), client).decode()
            assert head.split()[1] == ("/web" if keeps else "/") and ("X-Forwarded-Prefix" in head) != bool(keeps)
        for location, stripped in (("/web?a", "/web?a"), ("/web#a", "/web#a"), ("/website", "/web/website"), ("http://app?a", "http://app/web?a")):
            head = relayed_head(relay, replica, request(target="/web/a"), f"Location: {location}\r\n")
            assert f"Location: {location if keeps else stripped}\r\n" in head
    # A program that prefers the bare path gets it, instead of a loop of redirections.
    relayed_head(relay, replica, request(target="/web/"), "Location: /web\r\n")
    assert outcome(relay, [replica], request(target="/web")) == "web"


def timeout():
    relay = Relay()
    relay("app", "web", "timeout=100")
    assert connect(relay.port, request()).status() == 504, "it waits for a replica"
    relay = Relay()
    replica = add_app(relay, "web", "timeout=5000")
    (silent, unanswered), (stream, streaming), (cut, stalled) = [(connect(relay.port, request()), take(replica)) for _ in range(3)]
    streaming.send(b"HTTP/1.1 200 OK\r\n\r\n")
    stalled.send(OK[:-1])
    unanswered.head()
    assert silent.status() == 504 and not unanswered.rest()
    assert cut.rest() == OK[:-1]
    time.sleep(0.5)
    streaming.send(b"later")
    assert stream.status() == 200 and stream.read(5) == b"later" and relay("load")["retries"] == 0


def access_log():
    relay = Relay()
    replica = add_app(relay, "web", "log", f"token={TOKEN}")
    assert [outcome(relay, [replica], request("PUT", target)) for target in ("/refused", f'/a"\\é?token={TOKEN}')] == [401, "web"]
    lines: list[dict[str, object]] = []
    until(lambda: lines.extend(relay("log")[1:]), lambda _: len(lines) == 2)
    assert [[each[name] for name in ("client", "method", "host", "path", "status", "bytes", "replica")] for each in lines] == [
        ["127.0.0.1", "PUT", "app", "/refused", 401, 0, ""], ["127.0.0.1", "PUT", "app", "/a%22%5c%c3%a9", 200, 2, "web"]]


if __name__ == "__main__":
    run_case({case.__name__: case for case in (login, accidents, cors, prefixes, timeout, access_log)}[sys.argv[1]])
