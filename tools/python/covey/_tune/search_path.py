"""Gives a trial the script's `sys.path`."""

import os
import sys
from typing import NamedTuple


def relative(path: str) -> str:
    """Returns a path within the working directory relative to that, because another host may have its copy elsewhere."""
    inner = os.path.relpath(path or ".")
    return os.path.abspath(path) if inner.split(os.sep)[0] == ".." else inner


class SearchPath(NamedTuple):
    """A trial starts with `folders` ahead of those of its interpreter, so that it finds covey."""

    folders: list[str]
    order: list[str]  # all of the script's, absolute

    def restore_order(self) -> None:
        """Moves each folder behind those that the script has ahead of it. A copy that was sent to this host stays in front."""
        count = len(self.folders)
        front: list[str] = []
        rest = sys.path[count:]
        for folder in sys.path[:count]:
            path = os.path.normpath(folder)
            index = self.order.index(path) if path in self.order else 0
            ahead = set(self.order[:index]) - set(self.order[index:])
            rest = [each for each in rest if each != path]
            if position := max((number for number, each in enumerate(rest, 1) if each in ahead), default=0):
                rest.insert(position, path)
            else:
                front.append(folder)
        sys.path[:] = front + rest


def of_script() -> SearchPath:
    prefixes = tuple(os.path.join(each, "lib") for each in (sys.prefix, sys.base_prefix))
    paths = [each for each in sys.path if isinstance(each, str)]
    folders = [relative(each) for each in paths if not each.startswith(prefixes)]
    return SearchPath(list(dict.fromkeys(folders)), [os.path.abspath(each) for each in paths])
