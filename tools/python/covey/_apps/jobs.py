"""Submitted jobs."""

import json
import os
import subprocess
from collections.abc import Mapping, Sequence

from .._exceptions import Error
from .cluster import Cluster, cause_in, shared_cluster
from .image import Image
from .options import Needs, check_count, check_seconds
from .storage import Secret, Volume


class Job:
    """A submitted job of the login's cluster, which outlives this object. Its methods raise `covey.Error` with the cause.

    Args:
        id: The ID that `covey.submit` or `peerd submit` has given it.
    """

    def __init__(self, id: str) -> None:
        if not isinstance(id, str) or not id or set(id) & set("*?["):  # peerd would take it for a pattern
            raise ValueError(f"this is not the ID of a job: {id!r}")
        self.id = id

    def __repr__(self) -> str:
        return f"covey.Job({self.id!r})"

    def _cluster(self) -> Cluster:
        return shared_cluster(f"find the job {self.id}")

    def state(self) -> str:
        """Returns "queued", "running", "succeeded", "failed", "stopped" or "suspended"."""
        for each in json.loads(self._cluster().run("ps", "--all", "--json", "--", self.id)):
            if "state" in each:
                return str(each["state"])
        raise Error(f"there is no submitted job {self.id}")

    def wait(self, timeout: float | None = None) -> int:
        """Returns its exit code once it has ended. Raises TimeoutError after `timeout` seconds, and the job goes on."""
        cluster = self._cluster()
        command = [cluster.program, "wait", "--json", "--", self.id]
        try:
            done = subprocess.run(command, env=cluster.variables(), capture_output=True, timeout=timeout, check=False)
        except subprocess.TimeoutExpired:
            if self.state() not in ("queued", "running"):
                return self.wait()
            raise TimeoutError(f"the job {self.id} has not ended within {timeout} s") from None
        if not done.stdout:
            raise Error(cause_in(done.stderr.decode(errors="replace")) or f"peerd wait has ended with the code {done.returncode}")
        return int(json.loads(done.stdout.splitlines()[-1])["exit_code"])

    def logs(self) -> str:
        """Returns the lines that it has printed so far, on both streams."""
        entries = map(json.loads, self._cluster().run("logs", "--json", "--", self.id, shows_progress=True).splitlines())
        return "".join(f"{each['line']}\n" for each in entries if "line" in each)

    def stop(self) -> None:
        """Sends SIGTERM, and then SIGKILL. The job does not restart."""
        self._cluster().run("stop", "--", self.id)


def submit(
    *command: str | os.PathLike[str],
    id: str | None = None,
    image: Image | None = None,
    cpus: int = 0,
    gpus: int = 0,
    memory_mib: int = 0,
    resources: Mapping[str, int] | None = None,
    where: Mapping[str, str] | None = None,
    volumes: Mapping[str, str | Volume] | None = None,
    secrets: Sequence[str | Secret] = (),
    env: Mapping[str, str] | None = None,
    files: Sequence[str | os.PathLike[str]] = (),
    working_dir: str | os.PathLike[str] | None = None,
    restarts: int = 0,
    time_limit: float | None = None,
) -> Job:
    """Submits a job to the login's cluster, as `peerd submit --detach` does.

    Args:
        command: The program or script, and its arguments.
        id: If a job has this ID, it is returned and nothing runs. By default it is random.
        image: Its environment.
        cpus: The CPUs to reserve.
        gpus: Its GPUs.
        memory_mib: The memory to reserve.
        resources: Custom resources to reserve.
        where: Labels that its daemon must have.
        volumes: Maps each folder to a volume. A folder with ":ro" at its end is read-only.
        secrets: The secrets that it gets as variables.
        env: Other variables, which are stored in plain text.
        files: Files and folders for its working directory.
        working_dir: A folder whose copy is its working directory.
        restarts: How often it starts again after a failure.
        time_limit: The seconds after which each start is stopped, with exit code 124.

    Raises:
        covey.Error: There is no cluster, the image cannot be built, or the job is refused.

    Examples:
        >>> job = covey.submit("train.py", "--epochs", "3", gpus=1, volumes={"out": "run-1"})  # doctest: +SKIP
        >>> job.wait()  # doctest: +SKIP
        0
    """
    needs = Needs(locals())
    if not command or not all(isinstance(each, str | os.PathLike) for each in command):
        raise TypeError(f"submit takes a program and its arguments as separate strings, not {command!r}")
    flags = [*needs.flags(is_app=False), *(f"--files={each}" for each in needs.files)]
    flags.append(f"--max-restarts={check_count('restarts', restarts, 0, 1_000_000)}")
    if id is not None:
        flags.append(f"--id={Job(id).id}")
    if working_dir is not None:
        flags.append(f"--working-dir={os.fspath(working_dir)}")
    if time_limit is not None:
        flags.append(f"--time-limit={check_seconds('time_limit', time_limit)}")
    cluster, words = shared_cluster("submit a job"), [os.fspath(each) for each in command]
    output = cluster.run("submit", "--detach", "--json", *flags, *needs.image._flags(), "--", *words, shows_progress=True)
    return Job(json.loads(output)["job"])
