"""Finds an app's gateway, and sends it requests. docs/how-to/app-calls.md has the protocol."""

import atexit
import contextlib
import http.client
import json
import os
import select
import socket
import sys
import threading
import time
import urllib.parse
from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any

from .._exceptions import CodeMismatchError, Error, ObjectLostError, ResourceError, TimedOutError, WorkerLostError
from .._peerd import find_peerd
from .cluster import Cluster, has_login, shared_cluster

if TYPE_CHECKING:
    from .script_values import Store

TOKEN_SECRET = "COVEY_HTTP_TOKEN"
KEY_SECRET = "COVEY_FUNCTIONS_KEY"  # with which the owner's programs sign pickles
_RETRY_S = 60
_LISTING_S = 5  # a daemon may not have heard of a new app yet
_REUSE_S = 20  # a gateway closes a connection that is idle for 60 s
_CONNECT_S = 10
_REFUSALS: dict[int, tuple[type[Error], str]] = {
    **dict.fromkeys((401, 403), (Error, "auth_failed")),
    404: (CodeMismatchError, "unknown_function"),
    410: (ObjectLostError, "object_lost"),
    413: (Error, "message_too_large"),
    422: (CodeMismatchError, "build_mismatch"),
    **dict.fromkeys((429, 503, 507), (ResourceError, "overloaded")),
    502: (WorkerLostError, "link_lost"),
    504: (TimedOutError, "timed_out"),
}


def is_readable(file: Any) -> bool:
    poller = select.poll()
    poller.register(file, select.POLLIN)
    return bool(poller.poll(0))


def listed_apps() -> dict[str, list[str]]:
    """Reads COVEY_APPS_FILE each time, because a daemon replaces it when apps change."""
    if not (path := os.environ.get("COVEY_APPS_FILE")):
        return {}
    try:
        with open(path, encoding="utf-8-sig") as file:
            lines = [line.replace(",", " ").split() for line in file]
    except (OSError, UnicodeError) as error:
        raise Error(f"cannot read COVEY_APPS_FILE: {error}", "bad_address") from None
    return {words[0]: words[1:] for words in reversed(lines) if words}


def token_in(secret: str = TOKEN_SECRET) -> str:
    """Returns the first token in the variable of a secret, or an empty text."""
    return next(iter(os.environ.get(secret.rpartition("~")[2], "").split()), "")


def can_ask_daemons() -> bool:
    return has_login() and find_peerd() is not None


class Stopper:
    """Lets another thread end the requests of a `map` or of an awaited call."""

    def __init__(self) -> None:
        self.stopped = threading.Event()
        self.obstacle = ""  # the latest reason why no replica could start
        self._sockets: set[socket.socket] = set()

    def stop(self) -> None:
        self.stopped.set()
        for each in list(self._sockets):
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)

    def check(self) -> None:
        if self.stopped.is_set():
            raise Error("the call was cancelled")

    @contextlib.contextmanager
    def watching(self, link: socket.socket) -> Iterator[None]:
        self._sockets.add(link)
        try:
            self.check()
            yield
        finally:
            self._sockets.discard(link)


class Route:
    """The way to one app of peerd. Thread-safe.

    Args:
        name: The app's name.
        cluster: Where it is, if this process has deployed it.
        address: A port of this machine that leads to it, if one is known.
        key: The owner's key, if it is known.
    """

    def __init__(self, name: str, cluster: Cluster | None = None, address: str | None = None, key: str | None = None) -> None:
        self.name, self.began = name, time.monotonic()
        self.reported_losses: set[str] = set()
        self.is_waking = False  # a daemon has stored its latest spawned call
        self.store: Store | None = None  # in the script of a run
        self.unfetched: set[str] = set()  # in a run, the handles of spawned calls whose end nobody has seen
        self.has_lost_replica, self.committed_at = False, 0.0
        self.written: dict[str, float] = {}  # by volume, when a call that may have written it has last answered
        self.writers: set[str] = set()  # the daemons on which its calls have written since the last commit
        self._cluster, self._address = cluster, address
        self._key, self._has_key = key, key is not None
        self._mutex = threading.Lock()
        self._forwarding = contextlib.ExitStack()
        self._idle: list[tuple[http.client.HTTPConnection, float]] = []
        self._pid = os.getpid()
        self._is_closed = False

    def key(self) -> str | None:
        with self._mutex:
            if not self._has_key:
                self._key = os.environ.get(KEY_SECRET) or (Cluster().functions_key() if can_ask_daemons() else None)
                self._has_key = True
        return self._key

    def has_cluster(self) -> bool:
        return self._cluster is not None or can_ask_daemons()

    def cluster(self, action: str) -> Cluster:
        return self._cluster or shared_cluster(action)

    def close(self) -> None:
        self._is_closed = True
        with self._mutex:
            while self._idle:
                self._idle.pop()[0].close()
            self._forwarding.close()

    def addresses(self) -> list[str]:
        """A daemon lists them for its programs. Elsewhere, the client brings the port here."""
        if self._address is None and ((listed := listed_apps().get(self.name)) or not (self._cluster or can_ask_daemons())):
            if listed is None and "COVEY_APPS_FILE" not in os.environ:
                shared_cluster(f"call the app {self.name}")
            return listed or []
        with self._mutex:
            if self._address is None:
                self._forwarding.close()
                with contextlib.suppress(Error):  # the caller tries again
                    self._address = self._forwarding.enter_context((self._cluster or Cluster()).scope()).forward(self.name)
            return [self._address] if self._address else []

    def _open(self, address: str) -> http.client.HTTPConnection:
        try:
            url = urllib.parse.urlsplit(address if "://" in address else f"http://{address}")
            host, port = url.hostname, url.port or (443 if url.scheme == "https" else None)
        except ValueError:
            host = port = None
        if not host or not port or url.scheme not in ("http", "https") or url.path not in ("", "/"):
            raise Error(f"app {self.name}: an address must be HOST:PORT or https://HOST:PORT, not {address!r}", "bad_address")
        if "#" in address:
            raise Error(f"app {self.name}: Python cannot check the keys that a daemon lists for an app with HTTPS", "auth_failed")
        kind: type[http.client.HTTPConnection] = http.client.HTTPSConnection if url.scheme == "https" else http.client.HTTPConnection
        link = kind(host, port, timeout=_CONNECT_S)
        link.connect()
        link.sock.settimeout(None)
        link.sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        return link

    def _connect(self) -> http.client.HTTPConnection:
        """Raises OSError if no address accepts, and LookupError if none is known."""
        if self._is_closed:
            raise Error(f"app {self.name} has ended with its `app.run()`", "shut_down")
        with contextlib.suppress(IndexError):
            while self._pid == os.getpid():
                link, since = self._idle.pop()
                if time.monotonic() - since < _REUSE_S and not is_readable(link.sock):
                    return link
                link.close()
        failure: Exception = LookupError("no address is known; see `peerd app list`")
        for address in self.addresses():
            try:
                return self._open(address)
            except OSError as error:
                if isinstance(error, ValueError):  # the certificate, which no further attempt would accept
                    raise Error(f"app {self.name} at {address}: {error}", "auth_failed") from None
                with self._mutex:
                    if isinstance(error, ConnectionRefusedError) and self._address == address:  # its forwarding has ended
                        self._address = None
                failure = error
        raise failure

    def _exchange(
        self, link: http.client.HTTPConnection, verb: str, path: str, token: str, body: bytes | None, stopper: Stopper
    ) -> Generator[Any, None, tuple[int, bytes, bool]]:
        headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {token}"} if token else {})
        try:
            with stopper.watching(link.sock):
                with contextlib.suppress(BrokenPipeError, ConnectionResetError):  # a refusal may precede the end of the body
                    link.request(verb, f"/covey/{self.name}{path}", body, headers)
                response = link.getresponse()
                data = (yield from _read_lines(response)) if response.headers["Content-Type"] == "application/x-ndjson" else response.read()
        except BaseException:
            link.close()
            raise
        if link.sock is not None and self._pid == os.getpid() and response.status == 200:
            self._idle.append((link, time.monotonic()))
        else:
            link.close()
        is_overload = response.status == 429 or (response.status == 503 and response.getheader("Covey-Error") == "overloaded")
        return response.status, data, is_overload

    def request(self, verb: str, path: str, token: str, body: bytes | None = None, stopper: Stopper | None = None) -> Any:
        """Returns the JSON of a successful answer."""
        *_, answer = self._answers(verb, path, token, body, stopper or Stopper())
        return answer

    def _answers(self, verb: str, path: str, token: str, body: bytes | None, stopper: Stopper) -> Iterator[Any]:
        """Yields the items that precede the answer, and then that. Only POST is not repeated once it may have arrived."""
        failing_since, pause = None, 0.02
        while True:
            began, status, limit, is_overload = time.monotonic(), 0, _RETRY_S, False
            try:
                link = self._connect()
            except (OSError, LookupError) as error:
                cause, limit = str(error), _RETRY_S if isinstance(error, OSError) else _LISTING_S
            else:
                try:
                    status, data, is_overload = yield from self._exchange(link, verb, path, token, body, stopper)
                except (OSError, http.client.HTTPException) as error:
                    status, cause = 502, f"the connection was lost ({error or type(error).__name__})"
                else:
                    if status == 200:
                        yield self._parse(data)
                        return
                    cause = _cause_of(status, data)
            stopper.check()
            stopper.obstacle = cause if status == 503 and not is_overload else ""
            now = time.monotonic()
            if is_overload and now - began > 0.5:
                failing_since = None  # it has waited in a queue, and goes on waiting
                continue
            failing_since = failing_since or now
            is_temporary = status in (0, 429, 503) or (status == 502 and verb != "POST")
            if not is_temporary or now - failing_since >= limit:
                kind, code = _REFUSALS.get(status, (Error, "bad_argument" if status else "unreachable"))
                raise kind(f"app {self.name}: {cause}{self._last_output() if status in (502, 503) else ''}", code)
            stopper.stopped.wait(pause)
            pause = min(2 * pause, 1)

    def call(self, path: str, token: str, body: bytes, retries: int, stopper: Stopper) -> Iterator[Any]:
        """Yields a generator's items, each in a list, and then the outcome. It repeats a call whose replica is lost before the first."""
        while True:
            try:
                for each in self._answers("POST", path, token, body, stopper):
                    retries = 0
                    yield each
                return
            except WorkerLostError:
                self.has_lost_replica = True
                if retries == 0:
                    raise
                retries -= 1
                self.request("GET", "/hold?load=false", token, None, stopper)  # waits for a gateway and a replica

    def _parse(self, data: bytes) -> Any:
        try:
            return json.loads(data or b"null")
        except ValueError:
            raise Error(f"app {self.name} does not serve functions: its answer is not JSON", "protocol_error") from None

    def _last_output(self) -> str:
        lines = []
        with contextlib.suppress(Error):
            lines = (self._cluster or Cluster()).app_log(self.name).splitlines() if self._cluster or can_ask_daemons() else []
        return "\nits last output:\n" + "\n".join(lines[-20:]) if lines else ""


def _cause_of(status: int, data: bytes) -> str:
    try:
        text = str(json.loads(data)["error"])
    except (ValueError, LookupError, TypeError):
        text = data[:200].decode(errors="replace")
    return f"{text} (status {status})" + (f"; give the app's token to covey.lookup, or set {TOKEN_SECRET}" if status == 401 else "")


def print_output(number: int, text: str) -> None:
    print(text, end="", file=sys.stdout if number == 1 else sys.stderr, flush=True)


def _read_lines(response: http.client.HTTPResponse) -> Generator[Any, None, bytes]:
    """Prints the lines that carry a replica's output, yields a generator's items, and returns the last line, which has the outcome."""
    for line in response:
        if not line.endswith(b"\n"):
            break
        if not line.startswith(b"["):
            response.read()
            return line
        number, content = json.loads(line)
        if number == 0:
            yield [content]
        else:
            print_output(number, content)
    raise http.client.IncompleteRead(b"")


routes: dict[str, Route] = {}


def route_to(name: str) -> Route:
    return routes.get(name) or routes.setdefault(name, Route(name))


@atexit.register
def _close_all() -> None:
    for each in list(routes.values()):
        each.close()
