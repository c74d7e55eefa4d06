"""The fixture of the relay's tests. A test plays both the client and the replica, byte by byte."""

import contextlib
import json
import os
import select
import socket
import struct
import subprocess
import threading

from harness import cleanup, until

TIMEOUT = 120
OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
FORWARDED = b"X-Forwarded-For: 127.0.0.1\r\n"


def request(method="GET", target="/", headers="", body=b""):
    length = f"Content-Length: {len(body)}\r\n" if body else ""
    return f"{method} {target} HTTP/1.1\r\nHost: app\r\n{headers}{length}\r\n".encode() + body


class Wire:
    """One end of a connection. It never reads ahead."""

    def __init__(self, connected):
        self.socket = connected
        connected.settimeout(TIMEOUT)
        connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.send, self.fileno = connected.sendall, connected.fileno

    def send_later(self, pieces):
        """Sends on another thread, for more bytes than the sockets hold."""
        def run():
            with contextlib.suppress(ConnectionError):
                for piece in pieces:
                    self.send(piece)
                    os.sched_yield()

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        return thread

    def read(self, count=1 << 40):
        """Returns fewer bytes only at the end of the stream."""
        data = bytearray()
        while len(data) < count and (piece := self.socket.recv(min(count - len(data), 1 << 18))):
            data += piece
        return bytes(data)

    def head(self):
        data = b""
        while not data.endswith(b"\r\n\r\n"):
            ahead = self.socket.recv(1 << 16, socket.MSG_PEEK)
            assert ahead, data
            data += self.read(len(b"".join((data + ahead).partition(b"\r\n\r\n")[:2])) - len(data))
        return data

    def status(self):
        return int(self.head().split()[1])

    def expect(self, data):
        received = self.read(len(data))
        assert received == data, (received[:200], data[:200])

    def rest(self):
        """Returns the remaining bytes, or None after a reset."""
        try:
            return self.read()
        except ConnectionResetError:
            return None

    def close(self):
        self.socket.close()

    def half_close(self):
        self.socket.shutdown(socket.SHUT_WR)

    def reset(self):
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.close()


def connect(port, data=b"", source="127.0.0.1"):
    wire = Wire(socket.create_connection(("127.0.0.1", port), TIMEOUT, (source, 0)))
    wire.send(data)
    return wire


class Replica:
    def __init__(self, name):
        self.name, self.idle, self.port = name, [], 0
        self.start()

    def start(self):
        self.listener = socket.create_server(("127.0.0.1", self.port), reuse_port=True)
        self.port = self.listener.getsockname()[1]
        reserved = cleanup.enter_context(socket.socket())  # no other program gets the port while the replica is dead
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        reserved.bind(("127.0.0.1", self.port))

    def kill(self):
        self.listener.close()
        while self.idle:
            self.idle.pop().close()


def take(*replicas, unless=None):
    """Returns the next connection on which bytes arrive, with its `replica`; or None once the wire `unless` is readable."""
    while True:
        owners = {each: replica for replica in replicas for each in (replica.listener, *replica.idle)}
        ready = select.select([*owners, *filter(None, [unless])], [], [], TIMEOUT)[0][0]
        if ready is unless:
            return None
        replica = owners[ready]
        if ready is replica.listener:
            replica.idle.append(Wire(ready.accept()[0]))
            continue
        replica.idle.remove(ready)
        with contextlib.suppress(ConnectionResetError):
            if ready.socket.recv(1, socket.MSG_PEEK):
                ready.replica = replica
                return ready
        ready.close()


def answer(server, client, body=b""):
    """Completes a request that has been taken, and returns its head."""
    head = server.head()
    server.expect(body)
    server.send(OK)
    client.expect(OK)
    server.replica.idle.append(server)
    return head


class Relay:
    """A relay_driver. Calling it runs a command."""

    def __init__(self):
        self.child = subprocess.Popen([os.environ["COVEY_TEST_RELAY"]], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        cleanup.push(self.close)
        self.port = int(self("address").rpartition(":")[2])

    def __call__(self, *words):
        assert self.child.stdout
        print(*words, file=self.child.stdin, flush=True)
        line = self.child.stdout.readline()
        return line if line.startswith("!") else json.loads(line)

    def route(self, *replicas, host=None):
        """Routes to replicas on its own machine, or on that of the relay `host`."""
        for each in replicas:
            (host or self)("offer", each.name, each.port)
        self("replicas", *(f"{each.name},{host('hop')}" if host else each.name for each in replicas))

    def wait(self, **wanted):
        return until(lambda: self("load"), lambda load: all(load[name] == value for name, value in wanted.items()), pause=0.01)

    def close(self, failure, *_):
        if failure or self.child.returncode is not None:
            self.child.kill()
        else:
            self.child.communicate(timeout=TIMEOUT)
            assert self.child.returncode == 0


def both_ways():
    """Yields a relay, its replica, and the relay on the replica's machine: first on one machine, then on two."""
    for host in (None, Relay()):
        relay, replica = Relay(), Replica("a")
        relay.route(replica, host=host)
        yield relay, replica, host or relay
