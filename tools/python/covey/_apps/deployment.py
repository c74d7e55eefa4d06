"""Deploys each function of an app as an app of peerd. All checks and builds come first, and a later failure restores the old builds."""

import contextlib
import json
import os
import sys
import tempfile
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from .._exceptions import DeploymentError, Error
from .app import Definition
from .cluster import Cluster
from .options import TOKEN_SECRET
from .own_daemon import count_gpus
from .restarting import order
from .routes import Route, routes
from .sidecar import find_sidecar
from .sources import RUNTIME, copy_modules, root_of, write_runtime
from .storage import KEY_SECRET, read_key, set_secret

_PARALLEL = 8
_DRAIN_S = 3600
_CHECK_VERSION = "import sys; sys.version_info >= (3, 10) or sys.exit('peerd: the image needs Python 3.10 or later')"
_REMOVE_IF_ORPHANED = 'read _ || for each; do "$0" app remove "$each"; done'


@contextlib.contextmanager
def _blaming(definition: Definition) -> Iterator[None]:
    try:
        yield
    except (Error, OSError) as error:
        raise DeploymentError(f"{definition.place}: {definition.name}: {error}", getattr(error, "code", "failed")) from None


def _warn(text: str) -> None:
    print(f"covey: warning: {text}", file=sys.stderr, flush=True)


class _Plan:
    """The commands for one definition. `folder` gets its code."""

    def __init__(self, definition: Definition, prefix: str, folder: Path) -> None:
        self.definition, self.name = definition, f"{prefix}.{definition.name}"
        self._prefix, self._folder = prefix, folder
        self._is_run = prefix != definition.app.name
        self.has_schedule = definition.serving.schedule is not None and not self._is_run

    def _replica_flags(self) -> list[str]:
        needs = self.definition.needs
        flags = [f"--name={self.name}", *needs.flags(is_app=True), *needs.image._flags(), f"--secret={KEY_SECRET}", f"--files={self._folder}=."]
        for each in needs.files:
            source = self.definition.path.parent / each
            if not source.exists():
                raise Error(f"files: there is no {source}", "bad_argument")
            inside = os.path.normpath(each)
            flags.append(f"--files={source}={source.name if inside.startswith(('/', '../')) else inside}")
        return flags

    def app_flags(self) -> list[str]:
        serving, slots = self.definition.serving, self.definition.slots
        # With a gateway on each daemon, replicas reach each other on loopback, and the daemons encrypt what goes between machines.
        flags = ["deploy", "--json", "--on=all", f"--min={0 if self._is_run else serving.min_replicas}", f"--max={serving.replicas}"]
        flags += [f"--concurrency={slots}", f"--idle={serving.idle_timeout}", f"--ready-limit={serving.start_timeout}"]
        if not serving.asgi:
            flags.append(f"--drain-timeout={_DRAIN_S}")
        if serving.listen is not None and not serving.asgi and serving.replicas > 1:
            flags.append(f"--max-requests={slots}")  # other clients than ours cannot be told to try another replica
        if serving.listen is not None and not self._is_run:
            flags += [f"--listen={serving.listen}", *(["--allow-unauthenticated"] if serving.allow_unauthenticated else [])]
        if serving.token_secret is not None and not self._is_run:
            flags.append(f"--token-secret={serving.token_secret}")
        return flags + self._replica_flags()

    def schedule_flags(self) -> list[str]:
        """The job only calls the function. It has the image and the labels because they lead to a Python."""
        serving, needs = self.definition.serving, self.definition.needs
        flags = ["schedule", "add", f"--name={self.name}", f"--cron={serving.schedule}", f"--zone={serving.zone or 'UTC'}"]
        flags += [*needs.image._flags(), *(each for each in needs.flags(is_app=False) if each.startswith("--where="))]
        secrets = [KEY_SECRET, *filter(None, [self._token_secret()])]
        return [*flags, *(f"--secret={each}" for each in secrets), f"--files={self._folder / RUNTIME}={RUNTIME}"]

    def _token_secret(self) -> str:
        shared = [each for each in self.definition.needs.secrets if each.rpartition("~")[2] == TOKEN_SECRET]
        return self.definition.serving.token_secret or (shared[0] if shared else "")

    def schedule_program(self, cluster: Cluster) -> list[str]:
        definition = self.definition
        peerd_folder = os.path.dirname(os.path.abspath(cluster.program))
        return self._python_with(["call", self.name, definition.name, definition.retries, self._token_secret(), peerd_folder])

    def program(self, mode: str) -> list[str]:
        definition = self.definition
        file = definition.path.relative_to(root_of(definition.module, definition.path))
        words = [mode, definition.module, str(file), definition.app.name, definition.name, self._prefix, definition.needs.counts["gpus"]]
        return self._python_with(words)

    def _python_with(self, words: Sequence[object]) -> list[str]:
        python = [] if self.definition.needs.image._flags() else [f"--env=COVEY_SIDECAR_PYTHON={sys.executable}"]
        return [*python, find_sidecar(), RUNTIME, json.dumps(words)]  # peerd would send the files that separate words happen to name

    def expire_trial(self, route: Route) -> None:
        """Makes the replica that has proved the build give way to a new one at its first call, which then gets the latest volumes.

        Ending it now would not do, because peerd replaces a scheduled replica at once.
        """
        serving, token = self.definition.serving, self.definition.token()
        if not self.definition.needs.latest_volumes() or serving.asgi or (serving.min_replicas and not self._is_run):
            return
        try:
            order(route, "expire", token)
        except Error as error:
            cause = f"its token is not in {TOKEN_SECRET}" if error.code == "auth_failed" else error
            _warn(f"{self.definition.place}: the first call of {self.definition.name} may get its volumes as they are now: {cause}")

    def check(self, cluster: Cluster, secrets: Sequence[str]) -> None:
        serving, needs = self.definition.serving, self.definition.needs
        cluster.run(*self.app_flags(), "--help")  # peerd checks the options first
        if serving.schedule is not None:
            cluster.run(*self.schedule_flags(), "--help")
        own_token = [] if serving.token_secret is None or self._is_run else [serving.token_secret]
        for name in needs.secrets + own_token:
            if cluster.is_own and name in os.environ:
                set_secret(cluster, name, os.environ[name])
            elif name not in secrets and name.isidentifier():  # only the daemon knows those of other owners
                advice = f"set the variable {name}" if cluster.is_own else f"use `peerd secret set {name}`"
                raise Error(f"there is no secret {name}; {advice}, or covey.Secret({name!r}).set(...)", "bad_argument")
        if cluster.is_own and needs.counts["gpus"] > count_gpus():
            raise Error(f"it has gpus={needs.counts['gpus']}, but this machine has {count_gpus()}, and there is no cluster", "no_gpu")
        host = str(serving.listen).rpartition(":")[0]
        is_open = host and not host.startswith(("127.", "[::1]", "localhost")) and not self._is_run
        if is_open and not serving.allow_unauthenticated and not own_token and not any(TOKEN_SECRET in each for each in needs.secrets):
            advice = 'add token_secret="NAME", or allow_unauthenticated=True'
            raise Error(f"other machines can reach {serving.listen}; {advice}", "insecure_bind")


def _create_volume(cluster: Cluster, name: str, definitions: Sequence[Definition]) -> None:
    """It has only the folders that the definitions mount."""
    with tempfile.TemporaryDirectory(prefix="covey-") as top:
        for source in (source for each in definitions for source in each.needs.volumes.values()):
            volume, _, folder = source.partition("/")
            if volume.removesuffix("@latest") == name:
                Path(top, "files", os.path.normpath(f"/{folder}").lstrip("/")).mkdir(parents=True, exist_ok=True)
        cluster.run("volume", "put", "--", name, f"{top}/files")


def _prepare_shared_volumes(cluster: Cluster, definitions: Sequence[Definition]) -> None:
    """Warns of each volume that one function writes and another mounts. Creates a new one, because a read-only mount needs it."""
    known: set[str] | None = None
    for reader in definitions:
        for name in sorted(reader.needs.latest_volumes()):
            writers = [each.name for each in definitions if each is not reader and name in each.needs.written_volumes()]
            if not writers:
                continue
            advice = f"after {writers[0]} has written, use {writers[0]}.commit() and then {reader.name}.reload()"
            _warn(f"{reader.place}: a running {reader.name} does not see what {writers[0]} writes to the volume {name}; {advice}")
            with _blaming(reader):
                known = known or {each["name"] for each in cluster.listing("volume")}
                if name not in known and "~" not in name:  # that of another owner exists
                    _create_volume(cluster, name, definitions)
                    print(f"covey: the volume {name} is new, and starts empty", file=sys.stderr, flush=True)
                    known.add(name)


@contextlib.contextmanager
def _prepared(cluster: Cluster, prefix: str, definitions: Sequence[Definition]) -> Iterator[list[_Plan]]:
    """Checks the options and secrets, builds the images, and copies the code. It changes no app."""
    if not definitions:
        raise DeploymentError("the app has no functions; add one with @app.function", "bad_argument")
    with tempfile.TemporaryDirectory(prefix="covey-") as top:
        folders = {path: Path(top, str(index)) for index, path in enumerate({each.path: None for each in definitions})}
        plans = [_Plan(each, prefix, folders[each.path]) for each in definitions]
        find_sidecar()
        secrets = cluster.listing("secret")
        for plan in plans:
            with _blaming(plan.definition):
                plan.check(cluster, secrets)
        write_runtime(Path(top, RUNTIME))
        built: list[list[str]] = [[]]
        for each in definitions:
            with _blaming(each):
                if not folders[each.path].exists():
                    copy_modules(each.module, each.path, folders[each.path])
                    os.link(Path(top, RUNTIME), folders[each.path] / RUNTIME)
                if (flags := each.needs.image._flags()) not in built:
                    cluster.run("run", "-n", "1", *flags, "python3", "-c", _CHECK_VERSION, shows_progress=True)
                    built.append(flags)
        _prepare_shared_volumes(cluster, definitions)
        yield plans


def _start(cluster: Cluster, plans: Sequence[_Plan], mode: str, started: dict[str, Any]) -> None:
    """Adds peerd's description of each app to `started`, also if it raises for another."""
    failures: dict[str, DeploymentError] = {}

    def start(plan: _Plan) -> None:
        try:
            with _blaming(plan.definition):
                if not failures or plan in plans[:_PARALLEL]:
                    started[plan.name] = json.loads(cluster.run(*plan.app_flags(), *plan.program(mode), shows_progress=True))
        except DeploymentError as error:
            failures[plan.name] = error

    pool = ThreadPoolExecutor(_PARALLEL)
    try:
        list(pool.map(start, plans))
    finally:
        pool.shutdown(wait=False, cancel_futures=True)
    causes: dict[str, DeploymentError] = {}  # a file that cannot be imported fails all its functions alike
    for plan in plans:
        if error := failures.get(plan.name):
            causes.setdefault(str(error).partition(f": {plan.definition.name}: ")[2], error)
    if errors := list(causes.values()):
        raise DeploymentError("\n".join(map(str, errors)), errors[0].code)


def _remove(cluster: Cluster, name: str) -> None:
    code, _, errors = cluster.attempt("app", "remove", name)
    if code != 0 and "there is no app" not in errors:
        _warn(f"cannot remove the app {name}; use `peerd app remove {name}`. {errors.strip()}")


@contextlib.contextmanager
def running(cluster: Cluster, app: str, definitions: Sequence[Definition]) -> Iterator[str]:
    """Deploys the definitions under a new prefix, which it yields, and removes them afterwards."""
    prefix, pid = f"{app}-{os.urandom(3).hex()}", os.getpid()
    names = [f"{prefix}.{each.name}" for each in definitions]
    started: dict[str, Any] = {}

    def end() -> None:
        if os.getpid() != pid:
            return
        for name in started.keys() & routes.keys():
            routes.pop(name).close()
        with ThreadPoolExecutor(_PARALLEL) as pool:
            list(pool.map(lambda name: _remove(cluster, name), names))
        guard.communicate(b"\n")

    with contextlib.ExitStack() as stack:
        with _prepared(cluster, prefix, definitions) as plans:
            key = read_key(cluster)
            guard = cluster.start_shell(_REMOVE_IF_ORPHANED, *names)
            stack.callback(end)
            _start(cluster, plans, "run", started)
        for name, about in started.items():
            routes[name] = Route(name, cluster, about["url"] if cluster.is_own else None, key)
        for plan in plans:
            plan.expire_trial(routes[plan.name])
        yield prefix


def deploy(cluster: Cluster, app: str, definitions: Sequence[Definition]) -> list[dict[str, Any]]:
    """Returns peerd's description of each app."""
    started: dict[str, Any] = {}
    with _prepared(cluster, app, definitions) as plans:
        old_apps, old_schedules = ({each["name"] for each in cluster.listing(kind)} for kind in ("app", "schedule"))
        key = read_key(cluster)
        try:
            _check_zones(cluster, plans)
            _start(cluster, plans, "serve", started)
        except DeploymentError as error:
            raise DeploymentError(f"{error}{_undo(cluster, sorted(started), old_apps)}", error.code) from None
        for plan in plans:
            with contextlib.closing(Route(plan.name, cluster, key=key)) as route:
                plan.expire_trial(route)
            with _blaming(plan.definition):
                if plan.has_schedule:
                    cluster.run(*plan.schedule_flags(), *plan.schedule_program(cluster))
                elif plan.name in old_schedules:
                    cluster.run("schedule", "remove", plan.name)
    for kind, names in (("app", old_apps), ("schedule", old_schedules)):
        for name in sorted(each for each in names - started.keys() if each.startswith(f"{app}.")):
            _warn(f"{name} is no longer defined, and stays until `peerd {kind} remove {name}`")
    return [started[plan.name] for plan in plans]


def _undo(cluster: Cluster, names: Sequence[str], old_apps: set[str]) -> str:
    """Returns the lines to add to the failure's message. A rollback exchanges two builds, and peerd cannot drop one."""
    text, restored = "", []
    for name in names:
        code, _, errors = cluster.attempt("app", "rollback" if name in old_apps else "remove", name)
        if code != 0:
            text += f"\nThe app {name} keeps its new build. {errors.strip()}"
        elif name in old_apps:
            restored.append(name)
    if restored:
        text += f"\nRolled back: {', '.join(restored)}. The previous build of each is now that of this failed deployment, "
        text += "so `peerd app rollback` would install it."
    return text


def _check_zones(cluster: Cluster, plans: Sequence[_Plan]) -> None:
    """Only a daemon knows the time zones, so this adds a schedule that does nothing, and removes it."""
    for plan in plans:
        if plan.definition.serving.zone is not None:
            name, serving = f"zone-check-{os.urandom(4).hex()}", plan.definition.serving
            with _blaming(plan.definition):
                cluster.run("schedule", "add", f"--name={name}", f"--cron={serving.schedule}", f"--zone={serving.zone}", "sh", "-c", ":")
                cluster.run("schedule", "remove", name)
