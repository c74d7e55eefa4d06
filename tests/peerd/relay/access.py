"""Tokens, and apps that share a port: access.py CASE"""

import base64
import json
import random
import sys

from harness import run_case
from wires import OK, Relay, Replica, answer, both_ways, connect, request, take

TOKEN, NEW = "old+token/0123456789==", "a-new-token-of-another-length"
BEARER = f"Authorization: Bearer {TOKEN}\r\n"


def add_app(relay, name, *rules):
    replica = Replica(name)
    relay("app", name, *rules)
    relay.route(replica)
    return replica


def outcome(relay, replicas, data, body=b""):
    """Returns the name of the replica that gets the request, or the status of the relay's own response."""
    client = connect(relay.port)
    client.send_later([data + body])
    if server := take(*replicas, unless=client):
        answer(server, client, body)
        return server.replica.name
    return client.status()


def basic(token):
    return f"Authorization: Basic {base64.b64encode(f'user:{token}'.encode()).decode()}\r\n"


def short_token():
    """It counts only as a whole credential."""
    relay = Relay()
    replica = add_app(relay, "web", "token=sesame")
    for sent in ("sesame", "", "s", "sesam", "esame", "sesame!", "sesame sesame", "SESAME"):
        for header in (f"Authorization: Bearer {sent}\r\n", f"X-API-Key: {sent}\r\n", f"Cookie: token={sent}\r\n", basic(sent)):
            assert outcome(relay, [replica], request(headers=header)) == ("web" if sent == "sesame" else 401), header


def credentials():
    relay = Relay()
    relay("app", "web", f"token={TOKEN}")
    for sent in (request(), request("CONNECT", "a:1"), request("OPTIONS", "*"), request(headers="Upgrade: websocket\r\n"),
                 *(request(headers=f"Authorization: Bearer {wrong}\r\n") for wrong in ("", TOKEN[:-1], TOKEN + "x", "x" + TOKEN, TOKEN.upper())),
                 request("POST", body=TOKEN.encode()), request(headers=basic("wrong"))):
        head = connect(relay.port, sent).head()
        assert head.startswith(b"HTTP/1.1 401 ") and b"WWW-Authenticate: Bearer" in head, sent
    preflight = request("OPTIONS", headers="Origin: https://page\r\nAccess-Control-Request-Method: PUT\r\n")
    head = connect(relay.port, preflight).head()
    assert b" 204 " in head and b"Allow-Origin: https://page" in head and b"Credentials" not in head
    assert relay("load")["demands"] == 0, "a request without the token starts a replica"

    replica = Replica("a")
    relay("offer", "a", replica.port, TOKEN)  # it checks the token too
    relay("replicas", "a")
    for header in (BEARER, f"authorization: token  {TOKEN}\r\n", f"X-API-Key: {TOKEN}\r\n", f"Cookie: a=b; id={TOKEN}; c=d\r\n", basic(TOKEN),
                   f"Authorization: Bearer another\r\nAnything: {TOKEN}\r\n"):
        client = connect(relay.port, request(headers=header))
        assert header.encode() in answer(take(replica), client)
        client.send(request())
        assert take(replica, unless=client) is None and client.status() == 401, "a connection counts as checked"
    assert outcome(relay, [replica], request(target="/?token=old%2Btoken%2F0123456789%3D%3D")) == "a"

    for kind in ("", "tcp", "mixed"):  # the token wins over whatever else the rules say
        relay = Relay()
        replica = add_app(relay, "web", f"token={TOKEN}", kind)
        for opening in (b"\x16\x03\x01\x02\x00", b"get /page\r\n\r\n", b"GET page\r\n\r\n", b"*1\r\n$4\r\nPING\r\n\r\n"):
            assert outcome(relay, [replica], opening) in (400, 401), opening


def public():
    relay = Relay()
    replica = add_app(relay, "web", f"token={TOKEN}", "public=/", "public=/health/", "public=/static/*")
    for path in ("/", "/?a", "/health", "/health?a=/x", "/health/deep", "/static/a%20b.js"):
        assert outcome(relay, [replica], request(target=path)) == "web", path
    for path in ("/x", "/healthy", "/Health", "//health", "/static", "/x?/health", "/health/../x", "/health/%2e%2E/x", "/health/..;/x",
                 "/health/%252e%252e/x", "/health/..%2fx", "/health/%5cx", "/health/%00", "/health/%", "http://app/health"):
        assert outcome(relay, [replica], request(target=path)) == 401, path


def smuggling():
    """A public path lets no second request through."""
    relay = Relay()
    replica = add_app(relay, "web", f"token={TOKEN}", "public=/health")
    hidden = request(target="/private")
    client, server = connect(relay.port, request(target="/health", body=hidden)), take(replica)
    assert b"\r\nConnection: close\r\n" in answer(server, client, hidden)
    client, server = connect(relay.port, request(target="/health") + hidden), take(replica)
    server.head()
    server.send(b"HTTP/1.1 200 OK\n\nsloppy")
    client.expect(b"HTTP/1.1 200 OK\n\nsloppy")
    client.send(hidden)
    server.half_close()
    assert not server.rest()


def rotation():
    """A program gets the token that it was started with, whichever the client has."""
    for relay, replica, host in both_ways():
        relay("app", "web", f"token={NEW}", f"token={TOKEN}")
        relay.route(replica, host=host if host is not relay else None)
        host("offer", "a", replica.port, NEW)
        for sent, passed in ((BEARER, BEARER.replace(TOKEN, NEW)), (basic(TOKEN), basic(NEW)), (f"Api-Key: {NEW}\r\n",) * 2,
                             (f"X-Request-Id: {TOKEN}\r\n",) * 2):
            client, server = connect(relay.port, request("PUT", headers=sent, body=TOKEN.encode())), take(replica)
            assert passed.encode() in answer(server, client, TOKEN.encode())


def expected_app(apps, host, path, model):
    """The rule of the manual: the closest host name, then the longest prefix, then the model."""
    def closeness(hosts):
        name = host.lower().partition(":")[0]
        return 0 if not hosts else 2 if name in hosts else 1 if any(name.endswith(each[1:]) for each in hosts if each[0] == "*") else -1

    ranks = {name: (closeness(hosts), len(prefix)) for name, (hosts, prefix, _) in apps.items()
             if closeness(hosts) >= 0 and (path + "/").startswith(prefix + "/")}
    best = [name for name, rank in ranks.items() if rank == max(ranks.values())]
    chosen = [name for name in best if model in apps[name][2]] or [name for name in best if not apps[name][2]]
    return chosen[0] if chosen else best[0] if len(best) == 1 and not model else 404


def selection():
    for seed in range(12):
        chance, relay = random.Random(seed), Relay()
        kinds = [(hosts.split(), prefix, models.split()) for hosts in ("", "a.test", "*.test", "b.test c.org")
                 for prefix in ("", "/x", "/x/y") for models in ("", "m", "org/n o")]
        apps = {f"app{i}": kind for i, kind in enumerate(chance.sample(kinds, chance.randint(1, 12)))}
        replicas = [add_app(relay, name, f"prefix={prefix}", *(f"host={each}" for each in hosts), *(f"model={each}" for each in models))
                    for name, (hosts, prefix, models) in apps.items()]
        for _ in range(40):
            host, path = chance.choice(["a.test", "A.Test:80", "b.test", "d.e.test", "test", "c.org"]), chance.choice(["/", "/x", "/xy", "/x/y/z"])
            model = chance.choice(["m", "org/n", "o", "other", ""])
            body = chance.choice([json.dumps({"extra": {"model": "o"}, "text": 'x"model":"m"' * chance.choice([1, 9000]), "model": model or None}),
                                  f'--b\r\nContent-Disposition: form-data; name="model"\r\n\r\n{model}\r\n--b--\r\n']).encode()
            framing = f"Content-Length: {len(body)}"
            if chance.random() < 0.3:
                framing, body = "Transfer-Encoding: chunked", b"".join(b"%x\r\n%s\r\n" % (len(each), each) for each in (body[:-9], body[-9:], b""))
            head = f"POST {path} HTTP/1.1\r\nHost: {host}\r\n{framing}\r\n\r\n".encode()
            assert outcome(relay, replicas, head, body) == expected_app(apps, host, path, model), (seed, apps, head, model)
        for name in apps:
            assert outcome(relay, replicas, request(target=f"/covey/{name}/call")) == name


def large_bodies():
    relay = Relay()
    replicas = [add_app(relay, "open", "model=small"), add_app(relay, "closed", "model=large", f"token={TOKEN}")]
    for header, names in (("", ["small"]), (BEARER, ["small", "large"])):
        client = connect(relay.port, request(target="/v1/models", headers=header))
        assert client.status() == 200 and [each["id"] for each in json.loads(client.rest())["data"]] == names
    assert [outcome(relay, replicas, request(target=f"/v1/models/{name}")) for name in ("small", "large")] == [200, 404]
    assert outcome(relay, replicas, request(target="/v1/realtime?model=small")) == "open"
    for size, header, wanted in ((5 << 20, BEARER, "closed"), (9, "", 401), (65 << 20, BEARER, 413)):
        body = json.dumps({"input": "x" * size, "model": "large"}).encode()
        assert outcome(relay, replicas, request("POST", headers=f"{header}Content-Length: {len(body)}\r\n"), body) == wanted
    body = b'{"model":"small"}'
    client = connect(relay.port, request("POST", headers=f"Expect: 100-continue\r\nContent-Length: {len(body)}\r\n"))
    assert client.status() == 100
    client.send(body)
    answer(take(replicas[0]), client, body)


def prefix():
    relay = Relay()
    replica = add_app(relay, "web", "prefix=/web", f"token={TOKEN}", "public=/health")
    for target, seen, location, returned in (("/web/", "/", "/a/", "/web/a/"), ("/web/?a", "/?a", "http://app/b", "http://app/web/b"),
                                             ("/web/a/b", "/a/b", "//other/c", "//other/c"), ("/web/", "/", "/web/d", "/web/d"),
                                             ("/web/a", "/a", "http://app.org/e", "http://app.org/e")):
        client, server = connect(relay.port, request(target=target, headers=BEARER + "X-Forwarded-Prefix: /own\r\n")), take(replica)
        head = server.head()
        assert head.startswith(f"GET {seen} ".encode()) and b"Prefix: /web\r\n" in head and b"/own" not in head, head
        server.send(OK.replace(b"OK\r\n", f"OK\r\nLocation: {location}\r\n".encode()))
        assert f"Location: {returned}\r\n".encode() in client.head()
        server.close()
    assert [outcome(relay, [replica], request(target=each)) for each in ("/web/health", "/web/x", "/health")] == ["web", 401, 404]


if __name__ == "__main__":
    run_case({case.__name__: case for case in (credentials, short_token, public, smuggling, rotation, selection, large_bodies, prefix)}[sys.argv[1]])
