"""Sandboxes on the workers, which are those of covey::sandbox."""

import os
import shlex
import subprocess
from collections.abc import Mapping
from types import TracebackType

from . import _native, _session
from ._apps.image import Image
from ._apps.options import check_count, check_mapping, check_seconds
from ._exceptions import Error, ResourceError
from ._options import Options
from ._sandbox_process import OUT_OF_MEMORY, TIMED_OUT, TOO_MUCH_OUTPUT, Bytes, SandboxProcess

_NEEDS = ("cores", "memory_mib", "resources", "where")


class Sandbox:
    """A place on some worker for commands that you do not trust, with a read-only image and its own files, processes and network.

    It lasts until `stop`, the end of its `with` block or its timeout, or until this object or process has gone. It shares the host's
    kernel. Commands start in /sandbox, to which other paths are relative. Its methods raise `covey.Error` with the cause.

    Args:
        image: It needs a base. The worker's host builds it, and reads the paths that it names.
        timeout: Its lifetime in seconds.
        cores: A bound on its CPU time, which needs a cgroup.
        memory_mib: The memory beyond which it ends, which needs a cgroup. By default 1024 MiB are checked by sampling.
        resources: Custom resources to reserve.
        where: Labels that its worker must have.
        disk_mib: The size of its writable files.
        host_network: Gives it the host's network, including every server on loopback.

    Examples:
        >>> with covey.Sandbox(covey.Image("python:3.12-slim")) as box:  # doctest: +SKIP
        ...     box.write("task.py", b"print(6 * 7)")
        ...     box.run("python", "task.py").stdout
        b'42\\n'
    """

    def __init__(
        self,
        image: Image,
        *,
        timeout: float = 300,
        cores: float = 0,
        memory_mib: int = 0,
        resources: Mapping[str, int] | None = None,
        where: Mapping[str, str] | None = None,
        disk_mib: int = 256,
        host_network: bool = False,
    ) -> None:
        if not isinstance(image, Image) or image._base is None:
            raise TypeError(f'a sandbox needs an image with a base, such as covey.Image("python:3.12-slim"), not {image!r}')
        if not isinstance(host_network, bool):
            raise TypeError(f"host_network must be a bool, not {host_network!r}")
        if _session.is_interpreter():
            raise Error("a task or actor cannot make a sandbox; make it in the script", "bad_argument")
        needs = Options(dict(zip(_NEEDS, (cores, memory_mib, resources, where), strict=True)), _NEEDS, "a sandbox", "the sandbox")
        bounds = check_seconds("timeout", timeout), check_count("disk_mib", disk_mib, 1, 1 << 30)
        base, self._variables = image._source(), image._variables
        base = os.path.abspath(base) if os.path.exists(base) else base
        packages = [word for each in image._requirements for word in (shlex.split(each) if each.startswith("-") else [each])]
        self._session = _session.kept()
        self._box = _native.Sandbox(self._session.native)
        self._wait(self._box.create(base, packages, needs.native, *bounds, host_network))

    def _wait(self, call: _native.Call) -> bytes:
        return Bytes(call, self._session).result()

    def _check(self, verb: str, command: tuple[str, ...], env: Mapping[str, str] | None, timeout: float | None) -> dict[str, str]:
        """Returns the command's variables."""
        if not command or not all(isinstance(each, str) for each in command):
            raise TypeError(f"{verb} takes a program and its arguments as separate strings, not {command!r}")
        if timeout is not None:
            check_seconds("timeout", timeout)
        return self._variables | check_mapping("env", env, (str,))

    def __enter__(self) -> "Sandbox":  # noqa: PYI034
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        try:
            self.stop()
        except Error:
            if error is None:
                raise

    def run(
        self, *command: str, input: bytes = b"", env: Mapping[str, str] | None = None, timeout: float | None = None
    ) -> "subprocess.CompletedProcess[bytes]":
        """Runs a program of the image, and returns its exit code and output. Processes that it leaves behind keep running.

        Raises `subprocess.TimeoutExpired` after `timeout` seconds or at the sandbox's own, and `covey.ResourceError` if the program has
        printed more than 16 MiB or the sandbox has exceeded its memory.
        """
        variables = self._check("run", command, env, timeout)
        head, _, streams = self._wait(self._box.run(command, variables, input, timeout or 0)).partition(b"\n")
        code, reason, size = map(int, head.split())
        if reason == TIMED_OUT:
            raise subprocess.TimeoutExpired(list(command), timeout or 0, streams[:size], streams[size:])
        if reason in (TOO_MUCH_OUTPUT, OUT_OF_MEMORY):
            cause = "it has printed more than 16 MiB" if reason == TOO_MUCH_OUTPUT else "the sandbox has exceeded its memory"
            raise ResourceError(f"{command[0]} was ended, because {cause}", "overloaded")
        return subprocess.CompletedProcess(list(command), code, streams[:size], streams[size:])

    def start(
        self, *command: str, env: Mapping[str, str] | None = None, timeout: float | None = None, text: bool = False
    ) -> SandboxProcess:
        """Starts a program of the image, and returns it with its stdin, stdout and stderr.

        It is killed after `timeout` seconds, and with the sandbox. With `text`, the three files have strings, as UTF-8.
        """
        variables = self._check("start", command, env, timeout)
        native = _native.Process(self._session.native)
        self._wait(self._box.start(native, command, variables, timeout or 0))
        return SandboxProcess(self, native, self._session, list(command), text)

    def write(self, path: str, data: bytes | str, *, executable: bool = False) -> None:
        """Creates or replaces a file, and creates its folders. A text is written as UTF-8."""
        self._wait(self._box.write(path, data.encode() if isinstance(data, str) else data, executable))

    def read(self, path: str) -> bytes:
        """Returns the contents of a file of up to 64 MiB."""
        return self._wait(self._box.read(path))

    def upload(self, source: str | os.PathLike[str], path: str) -> None:
        """Copies a local file, or all below a folder."""
        self._wait(self._box.upload(os.path.abspath(source), path))

    def download(self, path: str, target: str | os.PathLike[str]) -> None:
        """Copies a file of up to 1 GiB to this machine."""
        self._wait(self._box.download(path, os.path.abspath(target)))

    def publish(self, port: int, address: str = "127.0.0.1:0") -> str:
        """Returns an "IP:PORT" on its host that leads to this port inside it. With the address "0.0.0.0:0", other hosts can connect too."""
        return self._wait(self._box.publish(check_count("port", port, 1, 65535), address)).decode()

    def stop(self) -> None:
        """Kills its processes, and waits for their end."""
        self._wait(self._box.stop())
