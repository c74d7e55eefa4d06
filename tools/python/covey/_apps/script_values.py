"""Compares the script's values with those of a new import of its file. A run sends those that differ, and a deployment is refused.

The daemons keep a run's values in memory, as parts of up to 4 MiB. An *entry* is the part that lists all of one function at one moment.
"""

from __future__ import annotations

import base64
import contextlib
import json
import os
import pickle
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from .. import _environment
from .._control import Client
from .._exceptions import Error, ResourceError
from .app_state import running_apps
from .loading import main_name
from .received import Entry
from .sources import RUNTIME, root_of
from .values import sign
from .variables import Place, Reach, Variable, code_in, dump_change, fingerprint_of

if TYPE_CHECKING:
    from .app import Definition

_PART_BYTES = 4 << 20
_MAX_OLD_PARTS, _MAX_OLD_BYTES = 2000, 256 << 20  # for calls that were made before a change
_RENEWAL_S = 2


class Values:
    """Those of one function. `is_local`: its replicas get the script's environment variables."""

    def __init__(self, definition: Definition, is_run: bool, is_local: bool, secrets: Mapping[str, str]) -> None:
        self.definition, self.reach = definition, Reach(definition.value)
        self._is_run, self._is_local, self._secrets = is_run, is_local, secrets
        self.folders = sorted({str(root_of(definition.module, definition.path)), os.getcwd()} - {"/"}, key=len, reverse=True)
        self.imported: dict[Place, list[str] | None] = {}  # None: no import has loaded that library
        self._known: dict[Place, tuple[Variable, tuple[str, ...]]] = {}
        self._process: object = None
        self._given: list[Any] = []  # the functions and classes in the arguments of its calls
        self.sources: tuple[Path, Sequence[tuple[Path, str]]] = Path(), ()  # its code and its option `files`

    def environment(self) -> _environment.Variables:
        needs, own = self.definition.needs, _environment.describe_own()
        for name in (*needs.pairs["env"], *needs.secrets, "PORT"):
            own.pop(name.rpartition("~")[2], None)
        sent = {name: os.environ.get(name) for name in own if self._is_run and (self._is_local or name == "TZ")}
        return _environment.Variables(sent, {name: each for name, each in own.items() if name not in sent})

    def differs(self, place: Place) -> bool:
        imported = self.imported.get(place, [])
        return imported is not None and imported != fingerprint_of(self.reach.variables[place].value, self.folders, main_name())

    def _other_runs(self) -> list[str]:
        return [each for each in list(running_apps) if each != self.definition.app.name]

    def is_current(self) -> bool:
        return self._process == (os.environ._data, sys.argv, self._other_runs()) and self.reach.is_current()  # type: ignore[attr-defined]

    def _reach(self) -> Reach:
        return Reach(self.definition.value, self._given)

    def follow(self, arguments: Sequence[Any]) -> bool:
        """Makes the variables that the code in these uses count too. Returns whether there are new ones."""
        if not (new := [each for each in code_in(arguments) if each not in self._given]):
            return False
        self._given += new
        self.reach, self._process = self._reach(), None
        if not self.reach.variables.keys() <= self.imported.keys():
            self.imported = self.import_anew([self])[0] | self.imported
        return True

    def entry(self, store: Store) -> Entry:
        self._process, self.reach = (os.environ._data.copy(), sys.argv[:], self._other_runs()), self._reach()  # type: ignore[attr-defined]
        changes = {}
        for place, now in self.reach.variables.items():
            before, keys = self._known.get(place, (None, ()))
            is_same = before is not None and before.digest == now.digest and (bool(now.digest) or before.value is now.value)
            if not is_same and (keys or self.differs(place)):
                has_same_type = (self.imported.get(place) or [""])[0] == type(now.value).__qualname__
                keys = store.keep(dump_change(now.value, has_same_type), now.title)
            self._known[place] = now, keys
            changes.update({place: (now.title, keys)} if keys else {})
        return Entry(changes, self.environment(), [str(each) for each in sys.argv[1:]], self._secrets, self._other_runs())

    def import_anew(self, others: Sequence[Values]) -> list[dict[Place, Any]]:
        """Returns the fingerprints for each of `others`, from a process that has only what a replica has of the script."""
        definition, environment, (code, files) = self.definition, self.environment(), self.sources
        wanted = [(each.definition.name, list(each.reach.variables), sorted(each.reach.packages)) for each in others]
        variables = {name: each for name, each in os.environ.items() if name not in environment.withheld and not name.startswith("COVEY_")}
        with tempfile.TemporaryDirectory(prefix="covey-", ignore_cleanup_errors=True) as top:
            folder = shutil.copytree(code, Path(top, "files"))
            mounts = [path.partition(":")[0] for path in definition.needs.volumes]
            for source, inside in (*files, *((Path(each).absolute(), each) for each in mounts if os.path.exists(each))):
                with contextlib.suppress(OSError):
                    _link(source, folder / inside, folder)
            asked = definition.app.name, wanted, self.folders, main_name(), environment.withheld, sys.argv[1:] if self._is_run else []
            Path(top, "asked").write_bytes(pickle.dumps(asked))
            words = json.dumps(["compare", definition.module, definition.file, top])
            variables |= {"COVEY_APP": "", "COVEY_APPS_FILE": ""}  # so that it has no login
            with open(f"{top}/log", "w+", errors="replace") as log:
                streams: dict[str, Any] = {"stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL, "stderr": log, "env": variables}
                with subprocess.Popen([sys.executable, RUNTIME, words], cwd=folder, start_new_session=True, **streams) as child:
                    try:
                        with contextlib.suppress(subprocess.TimeoutExpired):
                            child.communicate(timeout=definition.serving.start_timeout)
                    finally:
                        with contextlib.suppress(ProcessLookupError):
                            os.killpg(child.pid, signal.SIGKILL)  # with what the import has started
                if not os.path.exists(f"{top}/found"):
                    cause = Path(log.name).read_text(errors="replace")[-4000:].rstrip() or "it has not ended within start_timeout"
                    raise Error(f"its replicas cannot import {definition.file}:\n{cause}", "bad_argument")
            found = json.loads(Path(top, "found").read_text())
        return [dict(zip(places, some, strict=True)) for (_, places, _), some in zip(wanted, found, strict=True)]


def _link(source: Path, target: Path, top: Path) -> None:
    if not target.resolve().is_relative_to(top.resolve()):  # it is the user's own already
        return
    target.parent.mkdir(parents=True, exist_ok=True)
    if not target.exists():
        target.symlink_to(source)
    for each in source.iterdir() if source.is_dir() and not target.is_symlink() else ():
        _link(each, target / each.name, top)


class Store:
    """Keeps the values of a run with all daemons, also those that join or restart. Thread-safe."""

    def __init__(self, client: Client, prefix: str) -> None:
        self._client, self._prefix, self._key = client, prefix, os.urandom(16).hex()
        self._mutex = threading.RLock()
        self._parts: dict[str, str] = {}  # the least recently used first
        self._values: dict[str, Values] = {}
        self._first: dict[str, set[str]] = {}  # by app, the parts with which its replicas start
        self._latest: dict[str, set[str]] = {}
        self._changed: dict[str, str] = {}  # by app, its entry; it is replaced, and never changed
        self._has_ended = threading.Event()
        self._renewing = threading.Thread(target=self._keep_renewing, daemon=True)

    def _ask(self, **request: str) -> list[Any]:
        return self._client.ask_about_function(self._prefix, request, asks_all=True)

    def keep(self, data: bytes, title: str) -> tuple[str, ...]:
        texts = [base64.b64encode(data[start : start + _PART_BYTES]).decode() for start in range(0, len(data), _PART_BYTES)]
        keys = tuple(sign(self._key, each)[:32] for each in texts)
        for key, text in zip(keys, texts, strict=True):
            if self._parts.pop(key, None) is None and not all(self._ask(verb="keep", key=key, text=text)):
                raise ResourceError(f"the daemons have no room for {title}; pass large data through a volume", "overloaded")
            self._parts[key] = text
        return keys

    def _publish(self, app: str) -> str:
        entry = self._values[app].entry(self)
        (key,) = self.keep(pickle.dumps(entry), "the script's variables")
        self._latest[app] = {key}.union(*(keys for _, keys in entry.changes.values()))
        return key

    def add(self, app: str, values: Values) -> str:
        """Returns the entry with which its replicas start."""
        with self._mutex:
            self._values[app] = values
            key, self._first[app] = self._publish(app), self._latest[app]
            if self._renewing.ident is None:
                self._renewing.start()
        return key

    def follow(self, app: str, arguments: Sequence[Any]) -> bool:
        with self._mutex:
            return self._values[app].follow(arguments)

    def entries_for_call(self, app: str, arguments: Sequence[Any]) -> dict[str, str]:
        """Returns those that have changed since the start. The functions that it calls use no value that it does not."""
        with self._mutex:
            if self._values[app].follow(arguments) or not self._values[app].is_current():
                self._changed = {each: key for each in self._values if (key := self._publish(each)) not in self._first[each]}
            return self._changed

    def _keep_renewing(self) -> None:
        while not self._has_ended.wait(_RENEWAL_S):
            with self._mutex:
                needed, size = set().union(*self._first.values(), *self._latest.values()), 0
                for count, key in enumerate([each for each in reversed(self._parts) if each not in needed]):
                    if (size := size + len(self._parts[key])) > _MAX_OLD_BYTES or count >= _MAX_OLD_PARTS:
                        del self._parts[key]
                parts = self._parts.copy()
            with contextlib.suppress(Error):  # the next round repairs it, and restores a part that was added meanwhile
                for key in set().union(*self._ask(verb="retain", keys=" ".join(parts))):
                    self._ask(verb="keep", key=key, text=parts[key])

    def close(self) -> None:
        self._has_ended.set()
        if self._renewing.ident is not None:
            self._renewing.join()
        with contextlib.suppress(Error):  # daemons forget them anyway
            self._ask(verb="retain", keys="")
