"""One untrusted command in a sandbox, through `peerd sandbox`."""

import os
import selectors
import subprocess
import sys
from collections.abc import Mapping, Sequence

from .._exceptions import Error, ResourceError
from .cluster import Cluster, cause_in, pipe_with
from .image import Image
from .options import check_count, check_list, check_mapping, check_seconds

_MAX_OUTPUT = 64 << 20


def _collect(child: "subprocess.Popen[bytes]", marker: bytes) -> tuple[bytes, bytes]:
    """Returns both streams. What precedes the marker on the second one is peerd's own, and is shown."""
    assert child.stdout is not None and child.stderr is not None
    output, errors, has_started = bytearray(), bytearray(), False
    with selectors.DefaultSelector() as selector:
        selector.register(child.stdout, selectors.EVENT_READ, output)
        selector.register(child.stderr, selectors.EVENT_READ, errors)
        while selector.get_map():
            for key, _ in selector.select():
                piece = os.read(key.fd, 1 << 16)
                key.data.extend(piece)
                if not piece:
                    selector.unregister(key.fd)
                elif key.data is errors and not has_started:
                    has_started = marker in errors[-len(piece) - len(marker) :]
                    print(piece.partition(marker)[0].decode(errors="replace"), end="", file=sys.stderr, flush=True)
            if len(output) + len(errors) > _MAX_OUTPUT:
                raise ResourceError("the sandbox was ended, because it has printed more than 64 MiB; write a file of `outputs` instead")
    return bytes(output), bytes(errors)


def run_sandboxed(
    *command: str,
    image: Image,
    input: bytes = b"",
    files: Sequence[str | os.PathLike[str]] = (),
    outputs: Sequence[str] = (),
    env: Mapping[str, str] | None = None,
    time_limit: float = 300,
    cpus: int = 0,
    memory_mib: int = 0,
    disk_mib: int = 256,
    host_network: bool = False,
) -> "subprocess.CompletedProcess[bytes]":
    """Runs a command that you do not trust in a sandbox on this machine, and returns its exit code and output.

    Args:
        command: A program of the image, and its arguments.
        image: It needs a base that has `sh`.
        input: Its standard input.
        files: Local files and folders to copy into its working directory.
        outputs: Files to copy from there into the current folder afterwards. If one is missing, the exit code is not 0.
        env: Its variables. It has none of this process.
        time_limit: The seconds after which it is stopped, with the exit code 124.
        cpus: A bound on its CPU time, which needs a cgroup.
        memory_mib: The memory beyond which it ends, which needs a cgroup. By default 1024 MiB are checked by sampling.
        disk_mib: The size of its writable files.
        host_network: Gives it this machine's network, including every server on loopback.

    Raises:
        covey.Error: The image cannot be built, or this machine cannot enforce a bound.
        covey.ResourceError: It has printed more than 64 MiB.

    Example:
        >>> covey.run_sandboxed("python", "-", input=b"print(6 * 7)", image=covey.Image("python:3.12-slim")).stdout  # doctest: +SKIP
        b'42\\n'
    """
    if not command or not all(isinstance(each, str) for each in command):
        raise TypeError(f"run_sandboxed takes a program and its arguments as separate strings, not {command!r}")
    if not isinstance(image, Image) or image._base is None:
        raise TypeError(f'a sandbox needs an image with a base, such as covey.Image("python:3.12-slim"), not {image!r}')
    flags = [*image._flags(), f"--time-limit={check_seconds('time_limit', time_limit)}", *(["--host-network"] if host_network else [])]
    flags.append(f"--disk-mib={check_count('disk_mib', disk_mib, 1, 1 << 30)}")
    flags += [f"--cpus={cpus}"] if check_count("cpus", cpus, 0, 1024) else []
    flags += [f"--memory-mib={memory_mib}"] if check_count("memory_mib", memory_mib, 0, 1 << 30) else []
    flags += [f"--files={os.fspath(each)}" for each in check_list("files", files, (str, os.PathLike))]
    flags += [f"--output={each}" for each in check_list("outputs", outputs, (str,))]
    flags += [f"--env={name}={value}" for name, value in check_mapping("env", env, (str,)).items()]
    # peerd's own failures have exit codes that the command could have too, so a marker tells that it has started.
    marker, tool = os.urandom(16).hex(), Cluster({})
    words = [tool.program, "sandbox", *flags, "sh", "-c", f'printf {marker} >&2; exec "$@"', "sh", *command]
    with (
        pipe_with(input) as source,
        subprocess.Popen(words, stdin=source, stdout=subprocess.PIPE, stderr=subprocess.PIPE, env=tool.variables()) as child,
    ):
        try:
            output, errors = _collect(child, marker.encode())
        except BaseException:
            child.terminate()
            raise
    before, has_started, after = errors.partition(marker.encode())
    if not has_started:
        raise Error(f"cannot start the sandbox: {cause_in(before.decode(errors='replace'))}")
    return subprocess.CompletedProcess(list(command), child.returncode, output, after)
