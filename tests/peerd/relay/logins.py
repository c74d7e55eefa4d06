"""The gateway's login beside a program's own, and clients behind a load balancer: logins.py CASE"""

import re
import sys

from access import BEARER, NEW, TOKEN, add_app, basic, outcome
from browsers import PAGE, own_head, relayed_head
from harness import run_case, until
from wires import OK, Relay, Replica, answer, connect, request, take


def log_in(relay, target="/"):
    [cookie] = re.findall(r"Set-Cookie: (\S+);", own_head(relay, target=target, headers=BEARER + "Covey-Login: 1\r\n"))
    return f"Cookie: {cookie}\r\n"


def fetched(site, mode, destination):
    return f"Sec-Fetch-Site: {site}\r\nSec-Fetch-Mode: {mode}\r\nSec-Fetch-Dest: {destination}\r\n"


def exchange(relay, replica, data):
    """Returns the client's status, and the head that the replica has got, if any."""
    client, head = connect(relay.port, data), b""
    if server := take(replica, unless=client):
        head = server.head()
        server.send(OK)
        replica.idle.append(server)
    return client.status(), head


def pages():
    relay = Relay()
    replica = add_app(relay, "web", f"token={TOKEN}", "origin=http://app:82", "origin=*")
    cookie = log_in(relay)
    script = fetched("same-site", "no-cors", "script")
    for method, headers, wanted in (("GET", script, 401), ("GET", script + "Referer: http://app:82/page\r\n", 200),
                                    ("GET", script + "Referer: http://app:821/\r\n", 401), ("GET", fetched("same-site", "navigate", "iframe"), 401),
                                    ("GET", fetched("cross-site", "navigate", "document"), 200), ("GET", fetched("none", "no-cors", "empty"), 200),
                                    ("POST", fetched("same-site", "navigate", "document"), 401),
                                    ("POST", fetched("same-origin", "navigate", "document") + "Origin: null\r\n", 200)):
        assert exchange(relay, replica, request(method, headers=cookie + headers))[0] == wanted, headers
    assert b"--cors-origin" in connect(relay.port, request(headers=cookie + script)).rest()

    hiding = "Referrer-Policy: no-referrer\r\n"
    head = relayed_head(relay, replica, request(headers=cookie), hiding)
    assert "Resource-Policy: same-origin\r" in head and "frame-ancestors 'self' http://app:82\r" in head
    assert re.findall(r"Referrer-Policy: (\S+)", head) == ["same-origin"]
    assert "Resource-Policy" not in relayed_head(relay, replica, request(headers=cookie + "Referer: http://app:82/\r\n"))
    for headers, own in ((BEARER, hiding), (cookie, "Cross-Origin-Resource-Policy: same-site\r\nX-Frame-Options: DENY\r\n")):
        head = relayed_head(relay, replica, request(headers=headers), own)
        assert own in head and head.count("-Policy: ") == 1, head


def hidden_token():
    relay = Relay()
    replica = add_app(relay, "web", f"token={TOKEN}", f"token={NEW}")
    cookie, own = log_in(relay), "Authorization: Bearer own\r\nX-API-Key: own\r\nCookie: own=1\r\n"

    def seen(**parts):
        return sorted(exchange(relay, replica, request(**parts))[1].replace(b"X-Forwarded-For: 127.0.0.1\r\n", b"").split(b"\r\n"))

    for sent, passed in ((cookie, ""), (BEARER, ""), (basic(TOKEN), ""), (cookie + own, own), (f"X-Token: {NEW}\r\n{own}", own),
                         (f"X-Token: {NEW}\r\n{BEARER}", ""), (basic(f"{TOKEN}:pass:word"), basic("pass:word")),
                         (f"Cookie: a=1; id={TOKEN}; b=2\r\n", "Cookie: a=1; b=2\r\n"), (f"Anything: {NEW}\r\n", ""),
                         (f"{cookie}Referer: http://app/?a=1&token={NEW}\r\n", "Referer: http://app/?a=1\r\n"),
                         (f"Sec-WebSocket-Protocol: chat, {NEW}\r\n", "Sec-WebSocket-Protocol: chat\r\n")):
        assert seen(headers=sent) == sorted(request(headers=passed).split(b"\r\n")), sent
    for sent, passed in ((f"/?token={NEW}", "/"), (f"/a?b&token={NEW}&token=own", "/a?b&token=own"), ("/?a&&b&", "/?a&&b&")):
        assert f"GET {passed} HTTP/1.1".encode() in seen(target=sent, headers=cookie)
    for method, headers, wanted in (("POST", "", 401), ("GET", "", 401), ("POST", fetched("same-site", "navigate", "document"), 401)):
        assert exchange(relay, replica, request(method, headers=f"{cookie}Origin: null\r\n{headers}"))[0] == wanted
    assert outcome(relay, [replica], request(headers=own)) == 401


def challenge():
    relay = Relay()
    relay("app", "web", f"token={TOKEN}")
    for headers, is_browser in (("User-Agent: git/2.39\r\n", False), ("Accept: text/html, */*\r\n", False), (basic("wrong"), False),
                                ("User-Agent: Mozilla/5.0 (KHTML, like Gecko)\r\n", True), (fetched("none", "navigate", "document"), True)):
        assert re.findall(r"WWW-Authenticate: (\w+)", own_head(relay, headers=headers)) == (["Bearer"] if is_browser else ["Basic", "Bearer"])


def logout():
    relay = Relay()
    relay("app", "web", "prefix=/web", f"token={NEW}", f"token={TOKEN}")
    cookie, target = log_in(relay, "/web/"), "/web/.covey/logout"
    for method, headers, status in (("GET", cookie + PAGE, 200), ("POST", "", 200), ("POST", cookie + "Origin: http://app:81\r\n", 401)):
        head = own_head(relay, method=method, target=target, headers=headers)
        assert f" {status} " in head and "Set-Cookie" not in head
    head = own_head(relay, method="POST", target=target, headers=cookie + "Origin: http://app\r\n")
    assert re.findall(r"Set-(Cookie: \w+)=; Max-Age=0; Path=/web;", head) == [cookie.partition("=")[0]]
    assert relay("load")["demands"] == 0


def revocation():
    """What counts is the client's token, whichever the replica gets in its place."""
    stream, chunk = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n", b"1\r\na\r\n"
    for replicas_token in (TOKEN, NEW):
        relay = Relay()
        replica = add_app(relay, "web", f"token={TOKEN}", f"token={NEW}")
        relay("offer", "web", replica.port, replicas_token)

        def begin(headers, response=b"", relay=relay, replica=replica):
            client, server = connect(relay.port, request("POST", headers=headers)), take(replica)
            server.head()
            if response:
                server.send(response)
                assert client.status() == 200
            return client, server

        ended = [begin(BEARER, stream), begin(log_in(relay), stream), begin(BEARER, b"HTTP/1.1 200 OK\r\n\r\n")]
        kept, plain, late = begin(BEARER.replace(TOKEN, NEW), stream), begin(BEARER), begin(BEARER)
        upload = begin(BEARER + "Transfer-Encoding: chunked\r\n")
        relay("tokens", NEW)
        assert not any(end.rest() for pair in ended for end in pair) and upload[0].status() == 401
        kept[1].send(chunk)
        kept[0].expect(chunk)
        plain[1].send(OK)
        plain[0].expect(OK)
        late[1].send(stream)
        assert late[0].rest() == stream


def proxies():
    relay = Relay()
    trusted = ["proxy=127.0.0.1", "proxy=10.0.0.0/9", "proxy=fd00::/8"]
    replica = add_app(relay, "web", "log", f"token={TOKEN}", *trusted)
    claims = "X-Real-IP: 192.0.2.9\r\nForwarded: for=192.0.2.9\r\nX-Forwarded-Proto: https\r\n"
    clients = []
    for source, chain, wanted in (("127.0.0.1", "192.0.2.9, 192.0.2.1", "192.0.2.1"), ("127.0.0.2", "192.0.2.9", "127.0.0.2"),
                                  ("127.0.0.1", "192.0.2.1:80\r\nX-Forwarded-For: 10.127.0.1,fd01::1", "192.0.2.1"),
                                  ("127.0.0.1", "192.0.2.9, 10.128.0.1", "10.128.0.1"), ("127.0.0.1", "[2001:db8::1]:80", "2001:db8::1"),
                                  ("127.0.0.1", '192.0.2.9, "unknown", 10.0.0.1', "10.0.0.1"), ("127.0.0.1", "", "127.0.0.1")):
        headers = f"{claims}X-Forwarded-For: {chain}\r\n"
        client = connect(relay.port, request(headers=BEARER + headers), source=source)
        head = answer(take(replica), client).decode()
        assert re.findall(r"(?:-For|-IP|Forwarded): (.*)\r", head) == [wanted] * 2 and ("https" in head) == (source == "127.0.0.1"), head
        assert connect(relay.port, request(headers=headers), source=source).status() == 401
        clients += [wanted] * 2
    lines: list[dict[str, object]] = []
    until(lambda: lines.extend(relay("log")[1:]), lambda _: len(lines) == len(clients))
    assert [each["client"] for each in lines] == clients

    relay, replicas = Relay(), [Replica("a"), Replica("b")]
    relay("app", "web", "key=client", *trusted)
    relay.route(*replicas)
    first, second = ([outcome(relay, replicas, request(headers=f"X-Forwarded-For: 192.0.2.{i}\r\n")) for i in range(21)] for _ in range(2))
    assert first == second and set(first) == {"a", "b"}


if __name__ == "__main__":
    run_case({case.__name__: case for case in (pages, hidden_token, challenge, logout, revocation, proxies)}[sys.argv[1]])
