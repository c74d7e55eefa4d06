"""Submitted jobs."""

import os
import re
from collections.abc import Mapping, Sequence

from .._control import Options, Program
from .._control_errors import error_for
from .._exceptions import TimedOutError
from .cluster import Cluster, shared_cluster
from .commits import commit_calls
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
        return self._cluster().wait_for_job(self.id, "queued").state

    def wait(self, timeout: float | None = None) -> int:
        """Returns its exit code once it has ended. Raises TimeoutError after `timeout` seconds; it goes on."""
        try:
            ended = self._cluster().wait_for_job(self.id, "ended", timeout)
        except TimedOutError:
            if timeout is None:
                raise
            raise TimeoutError(f"the job {self.id} has not ended within {timeout} s") from None
        assert ended.exit_code is not None
        return ended.exit_code

    def commit(self) -> None:
        """Returns when its volumes have what it has written so far, or raises `covey.CommitError`. It must be running, and goes on."""
        if losses := self._cluster().commit("job.commit", self.id).losses:
            raise error_for("commit_failed", f"job {self.id}: {losses[0].cause}", "commit again, or see `peerd volume kept`")

    def logs(self) -> str:
        """Returns the lines that it has printed so far, on both streams."""
        return self._cluster().job_log(self.id)

    def stop(self) -> None:
        """Sends SIGTERM, and then SIGKILL. The job does not restart."""
        self._cluster().stop_job(self.id)


def _names_in(env_file: str | os.PathLike[str] | None) -> set[str]:
    """Leaves a pipe unread."""
    if env_file is None or not os.path.isfile(env_file) or not os.access(env_file, os.R_OK):
        return set()
    with open(env_file, encoding="utf-8-sig", errors="replace") as file:
        return set(re.findall(r"^[ \t]*(?:export[ \t]+)?([^\s=#]+)[ \t]*=", file.read(), re.MULTILINE))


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
    exclude: Sequence[str] = (),
    env_file: str | os.PathLike[str] | None = None,
    helpers: bool = False,
) -> Job:
    """Submits a job to the login's cluster, as `peerd submit --detach` does.

    Args:
        command: The program or script, and its arguments.
        id: If the same request has made a job with this ID, that is returned and nothing runs. Another is refused.
            By default it is random.
        image: Its environment.
        cpus: The CPUs to reserve.
        gpus: Its GPUs.
        memory_mib: The memory to reserve.
        resources: Custom resources to reserve.
        where: Labels that its daemon must have.
        volumes: Maps each folder to a volume. A folder with ":ro" at its end is read-only. With ":exclusive", apps and
            other writers of the volume wait for the job. With ":shared", writers run on any machines.
        secrets: The secrets that it gets as variables.
        env: Other variables, which are stored in plain text.
        files: Files and folders for its working directory.
        working_dir: A folder whose copy is its working directory.
        restarts: How often it starts again after a failure.
        time_limit: The seconds after which each start is stopped, with exit code 124.
        exclude: Lines as in .gitignore, which keep back files of `working_dir` and files that the arguments name.
        env_file: A .env file with further variables, which outrank those of `image`, and which `env` outranks.
        helpers: Processes that still run when the program succeeds may be stopped, without failing the job.

    Raises:
        covey.Error: There is no cluster, the image cannot be built, or the job is refused.

    Examples:
        >>> job = covey.submit("train.py", "--epochs", "3", gpus=1, volumes={"out": "run-1"})  # doctest: +SKIP
        >>> job.wait()  # doctest: +SKIP
        0
    """
    needs = Needs(locals())
    for name in _names_in(env_file) - set(env or ()):
        needs.pairs["env"].pop(name, None)  # the image's, which the file outranks
    if not command or not all(isinstance(each, str | os.PathLike) for each in command):
        raise TypeError(f"submit takes a program and its arguments as separate strings, not {command!r}")
    options: Options = {
        **needs.options(is_app=False),
        "files": needs.files,
        "exclude": [exclude] if isinstance(exclude, str) else list(exclude),
        "env-file": None if env_file is None else os.fspath(env_file),
        "max-restarts": check_count("restarts", restarts, 0, 1_000_000),
        "helpers": helpers,
        "id": None if id is None else Job(id).id,
        "working-dir": None if working_dir is None else os.fspath(working_dir),
        "time-limit": None if time_limit is None else check_seconds("time_limit", time_limit),
    }
    commit_calls()
    return Job(shared_cluster("submit a job").submit(Program(options, [os.fspath(each) for each in command])))
