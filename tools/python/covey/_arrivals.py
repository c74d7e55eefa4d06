"""Puts the files that calls have written on other hosts into the script's folder. _new_files.py sends them."""

import contextlib
import filecmp
import os
import pickle
import tempfile
import time

from ._new_files import Part, Stamp, stamp_of


class Arrivals:
    """Those of one session. A file replaces only what its worker has had: the version from the start, or its own earlier one."""

    def __init__(self, root: str) -> None:
        self.root = os.path.realpath(root)
        self._started_ns = time.time_ns()
        self._unfinished: dict[tuple[object, int], str] = {}  # a temporary file for each sender
        self._placed: dict[tuple[object, str], tuple[str, Stamp | None]] = {}  # by origin and path, where each is now

    def take(self, data: bytes) -> str | None:
        """Returns the text of a failure, or None."""
        part: Part = pickle.loads(data)
        path = os.path.normpath(os.path.join(self.root, part.path))
        try:
            if not path.startswith(self.root.rstrip("/") + "/"):
                raise OSError("it is outside the working directory")
            if part.data is not None:
                return self._add(part, path)
            placed, stamp = self._placed.pop((part.origin, path), (path, None))
            if stamp is not None and stamp == stamp_of(placed):
                os.remove(placed)
            return None
        except OSError as failure:
            self._discard(part)
            return f"cannot store the file {part.path} that a call has written: {failure}"

    def _discard(self, part: Part) -> None:
        with contextlib.suppress(KeyError, OSError):
            os.remove(self._unfinished.pop((part.origin, part.sender)))

    def _add(self, part: Part, path: str) -> str | None:
        sender = part.origin, part.sender
        if part.offset == 0:
            self._discard(part)
            os.makedirs(os.path.dirname(path), exist_ok=True)
            file, self._unfinished[sender] = tempfile.mkstemp(prefix=".covey-", dir=os.path.dirname(path))
            os.close(file)
        if sender not in self._unfinished:
            return None  # an earlier part has failed
        if part.data:
            with open(self._unfinished[sender], "ab") as received:
                received.write(part.data)
            return None
        os.chmod(self._unfinished[sender], part.mode)
        return self._place(part, self._unfinished[sender], path)

    def _place(self, part: Part, received: str, path: str) -> str | None:
        target, stamp = self._placed.get((part.origin, path), (path, None))
        is_own = stamp is not None and stamp == stamp_of(target)
        is_free = not os.path.lexists(path) or (part.may_replace and os.lstat(path).st_ctime_ns < self._started_ns)
        if not is_own and os.path.isfile(path) and filecmp.cmp(received, path, shallow=False):
            self._discard(part)
            return None
        if not is_own:
            target = path if is_free else f"{path}.conflict-{os.urandom(4).hex()}"
        os.replace(received, target)
        del self._unfinished[part.origin, part.sender]
        self._placed[part.origin, path] = target, stamp_of(target)
        if is_own or is_free:
            return None
        kept = os.path.relpath(target, self.root)
        return f"a call has written {part.path}, of which the script or another host has another version; the call's is in {kept}"
