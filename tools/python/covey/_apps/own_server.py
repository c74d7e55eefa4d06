"""The replica of a function that starts a server of its own."""

import contextlib
import os
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable

from .._running import result_of

_ADVICE = 'let the server listen at os.environ["PORT"], and write server=True'


def _claim(port: int) -> socket.socket:
    """Requests must not reach another program. The result keeps other replicas away while this one's server starts."""
    claim = socket.socket(socket.AF_UNIX)
    try:
        claim.bind(f"\0covey-server-{port}")
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind(("127.0.0.1", port))
    except OSError as error:
        sys.exit(f"cannot use port {port} of this host, which an earlier build may still have: {error.strerror}; {_ADVICE}")
    return claim


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def _copy(source: socket.socket, target: socket.socket) -> None:
    try:
        while data := source.recv(1 << 16):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)
    except OSError:
        for each in (source, target):
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)


def _join(client: socket.socket, server: socket.socket) -> None:
    with client, server:
        for each in (client, server):
            each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        back = threading.Thread(target=_copy, args=(server, client), daemon=True)
        back.start()
        _copy(client, server)
        back.join()


def _relay(own: int, port: int) -> None:
    """Listens only while the server does, because that is how the daemon tells that a replica has started or failed."""
    while True:
        while not _is_listening(port):
            time.sleep(0.05)
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", own), backlog=1024) as listener:
            while True:
                with listener.accept()[0] as client:
                    server = socket.create_connection(("127.0.0.1", port))
                    threading.Thread(target=_join, args=(client.dup(), server), daemon=True).start()
        time.sleep(1)


def serve(start: Callable[[], object], port: int | None) -> None:
    """`start` may return, or serve until the replica ends. Without `port`, the server listens at the replica's own."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    with contextlib.ExitStack() as stack:
        if port:
            stack.enter_context(_claim(port))
            threading.Thread(target=_relay, args=(int(os.environ["PORT"]), port), daemon=True).start()
            os.environ["PORT"] = str(port)
        result_of(start())
        threading.Event().wait()
