"""Volumes and secrets."""

import builtins
import os
import tempfile
from pathlib import Path

from .._control_errors import CommitError, error_for
from . import host
from .cluster import Cluster, is_replica
from .commits import commit_calls
from .context import note_write, volume_of
from .own_daemon import any_cluster


def _check_name(name: str, kind: str) -> str:
    if not isinstance(name, str) or not name:
        raise TypeError(f"a {kind} needs a name, not {name!r}")
    return name


class Volume:
    """A named set of files in the login's cluster, or on this machine if there is none. Its methods raise `covey.Error` with the cause.

    A function or job gets it as a folder through its option `volumes`.

    Args:
        name: `NAME`, or `NAME@VERSION` to read an earlier version. The first write creates the volume.
    """

    def __init__(self, name: str) -> None:
        self.name = _check_name(name, "volume")

    def __repr__(self) -> str:
        return f"covey.Volume({self.name!r})"

    def _cluster(self) -> Cluster:
        commit_calls(self.name.removesuffix("@latest"))
        return any_cluster(f"use the volume {self.name}")

    def commit(self) -> None:
        """Inside a function that mounts it: flushes open files, and returns when the replica's volumes have all that it has written.

        Raises `covey.CommitError`.
        """
        self._order("commit")

    def reload(self) -> None:
        """Inside a function that mounts it: commits, and brings the latest version of the replica's volumes into their folders.

        Raises `covey.ConflictError` if a file that would change is open for writing.
        """
        self._order("reload")

    def _order(self, verb: str) -> None:
        name = volume_of(self.name)
        if not is_replica() or (host.this.volumes is not None and name not in host.this.volumes):
            advice = f"call it in a function that mounts the volume, or use that function's {verb}() in the script"
            raise error_for("bad_argument", f"cannot {verb} the volume {name}: it is not mounted by a function here", advice)
        host.order_volumes(verb)

    def put(self, source: str | os.PathLike[str], path: str = "") -> None:
        """Stores a local file, or the contents of a folder, in one commit. `path` is its place in the volume, by default the top."""
        self._cluster().put_files(self.name, os.fspath(source), path)
        note_write(self.name)

    def get(self, path: str, target: str | os.PathLike[str], *, force: bool = False) -> None:
        """Fetches a file or folder. The path "/" is the whole volume. Local files are replaced only with `force`."""
        self._cluster().get_files(self.name, path, os.path.abspath(target), bool(force))

    def write(self, path: str, data: bytes) -> None:
        """Stores one file."""
        if os.path.basename(path) in ("", ".", ".."):
            raise ValueError(f"{path!r} does not name a file")
        with tempfile.TemporaryDirectory(prefix="covey-") as folder:
            source = Path(folder, os.path.basename(path))
            source.write_bytes(data)
            self.put(source, path)

    def read(self, path: str) -> bytes:
        """Returns the contents of one file."""
        return self._cluster().read_file(self.name, path)

    def list(self, path: str = "") -> builtins.list[str]:
        """Returns the paths of all files, links and empty folders, or of those below `path`."""
        return self._cluster().files(self.name, path)

    def remove(self, path: str) -> None:
        """Deletes a file or folder. It waits for the jobs that write the volume, and apps stop meanwhile.

        If what calls have written cannot be committed, as in a full volume, it still deletes, and then raises `covey.CommitError`.
        """
        if not path.strip("/."):
            raise ValueError("remove needs the path of a file or folder; delete() deletes the whole volume")
        failure = None
        try:
            cluster = self._cluster()
        except CommitError as error:
            cluster, failure = any_cluster(f"use the volume {self.name}"), error
        cluster.remove_files(self.name, path)
        note_write(self.name)
        if failure is not None:
            cause = f"{path} is deleted, but the volume {self.name} lacks what calls have written: {failure.cause}"
            raise error_for("commit_failed", cause, "see `peerd volume kept`")

    def delete(self) -> None:
        """Deletes the volume with all its versions, unless a job, schedule or app uses it."""
        any_cluster(f"delete the volume {self.name}").remove_files(self.name, None)


class Secret:
    """An encrypted text in the login's cluster, or on this machine if there is none. Its methods raise `covey.Error` with the cause.

    Only a function or job that has it in its option `secrets` can read it, as an environment variable.

    Args:
        name: The name of the secret and of its variable.
    """

    def __init__(self, name: str) -> None:
        self.name = _check_name(name, "secret")

    def __repr__(self) -> str:
        return f"covey.Secret({self.name!r})"

    def _cluster(self) -> Cluster:
        return any_cluster(f"use the secret {self.name}")

    def set(self, value: str) -> None:
        """Stores or replaces it. Processes that are running keep the old value."""
        if not isinstance(value, str):
            raise TypeError(f"a secret is a str, not {type(value).__name__}")
        self._cluster().set_secret(self.name, value.encode())

    def exists(self) -> bool:
        """Returns whether it has a value."""
        return self.name in self._cluster().secrets()

    def delete(self) -> None:
        """Deletes it. Whatever names it can then start no process."""
        self._cluster().remove_secret(self.name)
