"""A session reaches the replica that has it, from every gateway: sessions.py CASE"""

import random
import re
import signal
import sys

from harness import run_case
from wires import Relay, Replica, answer, connect, request, take

# How a response issues a key, and how a request shows it.
KINDS = [("header:Id", "id: {}\r\n", "", {"headers": "Id: {}\r\n"}),
         ("cookie:id", "Set-Cookie: xid=1\r\nSet-Cookie: id={}; Path=/\r\n", "", {"headers": "Cookie: a=b; id={}\r\n"}),
         ("query:id", "Location: /next?a=1&id={}\r\n", "", {"target": "/?id={}"}),
         ("query:id", "", '0{{"xid":"1","id": "{}"}}', {"target": "/?a&id={}"}),
         ("query:id", "", "data: /messages/?id={}\r\n\r\n", {"target": "/?id={}"})]


class Cluster:
    """Two gateways. Replicas run on the machine of the first, or on a third."""

    def __init__(self, key):
        self.key, self.far = key, Relay()
        self.gateways = [Relay(), Relay()]
        self.replicas: list[Replica] = []
        self.hosts: dict[str, Relay] = {}
        self.draining: set[str] = set()
        for each in self.gateways:
            each("app", "web", f"key={key}")

    def add(self, host):
        self.replicas.append(added := Replica(f"r{len(self.replicas)}"))
        self.hosts[added.name] = host
        host("offer", added.name, added.port)
        self.publish()

    def publish(self):
        for gateway in self.gateways:
            gateway("replicas", *("-" * (name in self.draining) + name + ("" if host is gateway else "," + host("hop"))
                                  for name, host in self.hosts.items()))

    def ask(self, gateway, data, fields="", body=""):
        """Returns the name of the replica that answers, and the head that the client gets."""
        client, server = connect(gateway.port, data), take(*self.replicas)
        server.head()
        server.send(f"HTTP/1.1 200 OK\r\n{fields}Content-Length: {len(body)}\r\n\r\n{body}".encode())
        head = client.head()
        client.expect(body.encode())
        server.replica.idle.append(server)
        client.close()
        return server.replica.name, head


def changes():
    """A dictionary is the oracle, while replicas are added and drained, and a gateway is replaced."""
    for seed, (key, fields, body, shown) in enumerate(KINDS):
        chance, cluster = random.Random(seed), Cluster(key)
        cluster.add(cluster.far)
        holders: dict[str, str] = {}
        for step in range(120):
            if step % 20 == 10:
                cluster.add(chance.choice([cluster.far, cluster.gateways[0]]))
            if step % 40 == 39:
                cluster.draining.add(chance.choice(cluster.replicas[:-1]).name)
                cluster.gateways[1] = Relay()
                cluster.gateways[1]("app", "web", f"key={key}")
                cluster.publish()
            name, first = f"s{step}", chance.choice(cluster.gateways)

            def showing(value, shown=shown):
                return request("POST", **{part: text.format(value) for part, text in shown.items()})

            is_issued = chance.random() < 0.5
            holders[name] = (cluster.ask(first, request("POST"), fields.format(name), body.format(name)) if is_issued
                             else cluster.ask(first, showing(name)))[0]
            assert holders[name] not in cluster.draining, (seed, step)
            for each in (name, chance.choice(list(holders))):
                assert cluster.ask(chance.choice(cluster.gateways), showing(each))[0] == holders[each], (seed, step, each)
        assert len(set(holders.values())) > 3


def mentions():
    """A body that names another replica's session does not take it."""
    cluster = Cluster("query:id")
    for _ in range(2):
        cluster.add(cluster.gateways[0])
    holder = cluster.ask(cluster.gateways[0], request(target="/?id=ann"))[0]
    assert len({cluster.ask(cluster.gateways[0], request(), body='{"id":"ann"}')[0] for _ in range(2)}) == 2
    assert {cluster.ask(each, request(target="/?id=ann"))[0] for each in cluster.gateways} == {holder}


def own_cookie():
    cluster = Cluster("cookie")
    for _ in range(3):
        cluster.add(cluster.far)
    assert b"Set-Cookie" not in cluster.ask(cluster.gateways[0], request())[1]
    for _ in range(6):
        holder, head = cluster.ask(cluster.gateways[0], request(headers="Accept: text/html\r\n"))
        [cookie] = re.findall(r"Set-Cookie: (covey_session_\w+=\w{32}); Path=/; HttpOnly", head.decode())
        for each in reversed(cluster.gateways):
            again, head = cluster.ask(each, request(headers=f"Accept: text/html\r\nCookie: {cookie}\r\n"))
            assert again == holder and b"Set-Cookie" not in head


def failures():
    """A session waits for a paused machine, and moves when its replica has ended."""
    cluster, asked = Cluster("header:Id"), request("POST", headers="Id: far\r\n")
    gateway = cluster.gateways[0]
    cluster.add(cluster.far)
    assert cluster.ask(gateway, asked)[0] == "r0"
    cluster.add(gateway)
    cluster.draining.add("r0")
    cluster.publish()
    assert cluster.ask(gateway, request(headers="Id: near\r\n"))[0] == "r1"

    busy, server = connect(gateway.port, asked), take(*cluster.replicas)
    cluster.far.child.send_signal(signal.SIGSTOP)
    gateway.wait(r0={"in_flight": 1, "ejected": 1})
    client = connect(gateway.port, asked)
    gateway.wait(waiting=1)
    cluster.far.child.send_signal(signal.SIGCONT)
    second = take(*cluster.replicas)
    assert second.replica.name == "r0"
    answer(server, busy)
    answer(second, client)

    client, server = connect(gateway.port, request(headers="Id: far\r\n")), take(*cluster.replicas)
    server.head()
    server.close()
    assert client.status() == 502
    assert cluster.ask(gateway, request(headers="Id: far\r\n"))[0] == "r0", "a session leaves a replica that still runs"

    cluster.replicas.pop(0).kill()
    cluster.far.child.kill()
    cluster.far.child.wait()
    assert {cluster.ask(each, request(headers="Id: far\r\n"))[0] for each in cluster.gateways} == {"r1"}


if __name__ == "__main__":
    run_case({case.__name__: case for case in (changes, mentions, own_cookie, failures)}[sys.argv[1]])
