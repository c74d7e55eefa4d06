"""Finds the files that a replica has written beside its code, which end with it."""

import contextlib
import itertools
import os
from collections.abc import Collection, Iterator

_MAX_FILES = 20_000
_MAX_NAMED = 3


def _files_in(folder: str, mounts: Collection[str]) -> Iterator[str]:
    for parent, folders, names in os.walk(folder):
        folders[:] = [each for each in folders if not each.startswith((".", "__pycache__")) and os.path.join(parent, each) not in mounts]
        yield from (os.path.relpath(os.path.join(parent, each), folder) for each in names if not each.startswith("."))


class Leftovers:
    """`mounts` has the paths of the volumes, as the option has them."""

    def __init__(self, folder: str, mounts: Collection[str]) -> None:
        self._folder = folder
        self._mounts = {os.path.normpath(os.path.join(folder, each.removesuffix(":ro").removesuffix(":shared"))) for each in mounts}
        self._sent = self._list()

    def _list(self) -> set[tuple[str, int]]:
        """Returns each name with its time of modification."""
        found = set()
        for name in itertools.islice(_files_in(self._folder, self._mounts), _MAX_FILES):
            with contextlib.suppress(OSError):
                found.add((name, os.lstat(os.path.join(self._folder, name)).st_mtime_ns))
        return found

    def describe(self) -> str:
        """Returns the names of some, or an empty text."""
        new = sorted(name for name, _ in self._list() - self._sent) if len(self._sent) < _MAX_FILES else []
        return ", ".join(new[:_MAX_NAMED]) + (f" and {len(new) - _MAX_NAMED} more" if len(new) > _MAX_NAMED else "")
