"""Deploys each function of an app as an app of peerd. All checks and builds come first, and a later failure restores the old builds."""

from __future__ import annotations

import contextlib
import json
import os
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from .._control import Client, Loss, NotDeployed, Options, Program
from .._control_errors import Failure, error_for
from .._exceptions import DeploymentError, Error
from .app_state import running_apps
from .cluster import Cluster
from .commits import EARLIER_S, check_losses, commit, losses_with_hosts
from .context import volume_of
from .image import Image
from .options import STOP_GRACE_S, WEB_PACKAGES
from .outcomes import await_unfetched
from .own_daemon import count_gpus
from .routes import KEY_SECRET, TOKEN_SECRET, Route, routes
from .script_values import Store, Values
from .sidecar import find_sidecar
from .sources import RUNTIME, CodeCopies
from .values import dump_json, pickled_call

if TYPE_CHECKING:
    from .app import Definition

_SERVING_FACTS = ("min_replicas", "max_replicas", "concurrency", "max_instances", "listen", "server", "start_timeout")
_DRAIN_S = 3600


@contextlib.contextmanager
def _blaming(definition: Definition) -> Iterator[None]:
    try:
        yield
    except (Error, OSError) as error:
        why = error if isinstance(error, Error) else Error(str(error))
        raise error_for(why.code, why.cause, why.remedy, f"{definition.place}: {definition.name}: {error}", DeploymentError) from None


def _packages_of(definition: Definition) -> tuple[str, ...]:
    """An image that installs nothing may lack pip, so it gets only what its function cannot start without."""
    serving, needs = definition.serving, definition.needs
    if serving.listen is not None and not serving.asgi:
        return WEB_PACKAGES
    if serving.server or not needs.image._requirements:
        return ()
    has_json_callers = serving.token_secret is not None or any(TOKEN_SECRET in each for each in needs.secrets)
    return ("uvicorn",) if serving.asgi else ("pydantic",) if has_json_callers else ()


def _image_of(definition: Definition) -> Image:
    """The functions that share an image get the same packages, so that it is built once."""
    image = definition.needs.image
    alike = [each for each in definition.app._definitions.values() if each.needs.image._options() == image._options()]
    packages = sorted({name for each in alike for name in _packages_of(each)})
    return image.pip_install(*packages) if packages and image._options() else image


def _where_all_fit(definition: Definition) -> dict[str, str]:
    """Returns its labels. The functions that share a folder run on one machine, which must have what each of them needs."""
    group, own = [definition], definition.needs.counts | definition.needs.pairs["resource"]
    where: dict[str, str] = {}
    sizes: dict[str, int] = {}
    for member in group:
        group += [each for each in member.app._definitions.values() if each not in group and each.needs.shares_folder_with(member.needs)]
        if member is not definition and member.name == definition.name:
            continue  # its variant replaces those needs
        for name, value in member.needs.pairs["where"].items():
            if where.setdefault(name, value) != value:
                cause = f"it writes a volume with {member.name}, and no machine has both {name}={where[name]} and {name}={value}"
                raise error_for("bad_argument", cause, "end the folder with :ro where it is only read, or with :shared")
        for name, count in (member.needs.counts | member.needs.pairs["resource"]).items():
            sizes[name] = max(sizes.get(name, 0), count)
    return where | {f"{name}>": str(count) for name, count in sizes.items() if count > own.get(name, 0)}


class _Plan:
    """The requests for one definition. `folder` gets its code, and `secrets` are those that a run takes from the script."""

    def __init__(self, definition: Definition, prefix: str, folder: Path, secrets: Mapping[str, str], is_here: bool) -> None:
        self.definition, self.name = definition, f"{prefix}.{definition.deployed_name}"
        self._prefix, self.folder, self._secrets = prefix, folder, secrets
        self._is_run = prefix != definition.app.name
        self.has_schedule = definition.serving.schedule is not None and not self._is_run
        self.values = Values(definition, self._is_run, is_here and not definition.needs.image._base, secrets)
        self.entry, self.is_isolated = "", False

    def _start_facts(self) -> dict[str, Any]:
        """Returns what a replica cannot learn by importing the file."""
        needs, serving, policy = self.definition.needs, self.definition.serving, self.definition.policy
        return {
            "name": self.name,
            "serving": {name: getattr(serving, name) for name in _SERVING_FACTS},
            "policy": {name: getattr(policy, name) for name in ("timeout", "retries", "retry_delay")},
            "values": self.entry,
            "withheld": [] if self._is_run else sorted(self.values.environment().withheld),
            "volumes": list(map(volume_of, needs.volumes.values())),
            "followed_volumes": sorted(needs.followed_volumes),
            "written_volumes": sorted(needs.written_volumes),
            "is_isolated": self.is_isolated,
        }

    def files(self) -> Iterator[tuple[Path, str]]:
        for each in self.definition.needs.files:
            source, inside = self.definition.path.parent / each, os.path.normpath(each)
            if not source.exists():
                raise Error(f"files: there is no {source}", "bad_argument")
            yield source, source.name if inside.startswith(("/", "../")) else inside

    def app(self) -> Program:
        definition, serving, needs = self.definition, self.definition.serving, self.definition.needs
        # With a gateway on each daemon, replicas reach each other on loopback, and the daemons encrypt what goes between machines.
        options = needs.options(is_app=True) | _image_of(definition)._options()
        options |= {"on": "all", "min": 0 if self._is_run else serving.min_replicas, "max": serving.replicas}
        options |= {"concurrency": definition.slots, "idle": serving.idle_timeout, "ready-limit": serving.start_timeout}
        options |= {"secret": [*(each for each in needs.secrets if each not in self._secrets), KEY_SECRET]}
        options |= {"drain-timeout": None if serving.asgi else _DRAIN_S, "stop-grace": STOP_GRACE_S}
        # The file declares all settings. Only a server of the user's own is kept from the token and from writing to its folder.
        own_secrets = {each.rpartition("~")[2] for each in needs.secrets}
        reads_token = not serving.asgi or (serving.token_secret or TOKEN_SECRET).rpartition("~")[2] in own_secrets
        options |= {"unset": "all", "pass-token": reads_token, "disposable-files": serving.disposable_files or not serving.asgi}
        with _blaming(definition):
            options["files"] = [f"{source}={inside}" for source, inside in ((self.folder, "."), *self.files())]
            options["where"] = [f"{name}={value}" for name, value in _where_all_fit(definition).items()]
        if serving.listen is not None and not serving.asgi and serving.replicas > 1:
            options["max-requests"] = definition.slots  # other clients than ours cannot be told to try another replica
        if not self._is_run:
            options |= {"listen": serving.listen, "allow-unauthenticated": serving.allow_unauthenticated}
            options["token-secret"] = serving.token_secret
        words = ["run" if self._is_run else "serve", definition.module, definition.file, definition.app.name, definition.name, self._prefix]
        return self._python_with(options, needs.pairs["env"], [*words, needs.counts["gpus"], self._start_facts()])

    def schedule(self) -> Program:
        """The job only calls the function. It has the image and the labels because they lead to a Python."""
        definition, serving, needs = self.definition, self.definition.serving, self.definition.needs
        token = serving.token_secret or next((each for each in needs.secrets if each.rpartition("~")[2] == TOKEN_SECRET), "")
        options = _image_of(definition)._options() | {"cron": serving.schedule, "zone": serving.zone or None}
        options |= {"where": needs.options(False)["where"]}
        options |= {"secret": [KEY_SECRET, *filter(None, [token])], "files": f"{self.folder / RUNTIME}={RUNTIME}"}
        options["overlap"] = "queue" if serving.period else None  # a job's last call may reach into the next minute
        return self._python_with(options, {}, ["call", self.name, definition.name, definition.retries, token, serving.period])

    def _python_with(self, options: Options, env: dict[str, str], words: Sequence[object]) -> Program:
        env = env if self.definition.needs.image._options() else env | {"COVEY_SIDECAR_PYTHON": sys.executable}
        command = [find_sidecar(), RUNTIME, json.dumps(words)]  # peerd would send the files that separate words happen to name
        return Program(options | {"name": self.name, "env": [f"{name}={value}" for name, value in env.items()]}, command)

    def expire_trial(self, route: Route) -> None:
        """Makes the replica that has proved the build give way to a new one at its first call, which then gets the latest volumes.

        Ending it now is only the second choice, because peerd replaces a scheduled replica at once.
        """
        serving, token = self.definition.serving, self.definition.token()
        if not self.definition.needs.latest_volumes or serving.asgi or (serving.min_replicas and not self._is_run):
            return
        try:
            route.request("PUT", "/expire", token, dump_json(pickled_call(route.key(), route.name, "/expire", None)))
        except Error:  # as without the function's token
            commit(route, "app.reload")

    def check(self, cluster: Cluster, secrets: set[str]) -> None:
        serving, needs = self.definition.serving, self.definition.needs
        if serving.schedule is not None:
            rule: Options = {"name": self.name, "cron": serving.schedule, "zone": serving.zone if self.has_schedule else None}
            cluster.check("schedule.add", Program(rule, ["sh", "-c", ":"]))
        own_token = [] if serving.token_secret is None or self._is_run else [serving.token_secret]
        for name in needs.secrets + own_token:
            if name not in secrets and name not in self._secrets and name.isidentifier():  # only the daemon knows those of other owners
                advice = f"set the variable {name}" if self._is_run else f"use `peerd secret set {name}`"
                raise error_for("bad_argument", f"there is no secret {name}", f"{advice}, or covey.Secret({name!r}).set(...)")
        if cluster.is_own and needs.counts["gpus"] > count_gpus():
            raise Error(f"it has gpus={needs.counts['gpus']}, but this machine has {count_gpus()}, and there is no cluster", "no_gpu")
        host = str(serving.listen).rpartition(":")[0]
        is_open = host and not host.startswith(("127.", "[::1]", "localhost")) and not self._is_run
        if is_open and not serving.allow_unauthenticated and not own_token and not any(TOKEN_SECRET in each for each in needs.secrets):
            advice = 'add token_secret="NAME", or allow_unauthenticated=True'
            raise error_for("insecure_bind", f"other machines can reach {serving.listen}", advice)


def _create_volume(cluster: Cluster, name: str, definitions: Sequence[Definition]) -> None:
    """It has only the folders that the definitions mount."""
    with tempfile.TemporaryDirectory(prefix="covey-") as top:
        for source in (source for each in definitions for source in each.needs.volumes.values()):
            volume, _, folder = source.partition("/")
            if volume.removesuffix("@latest") == name:
                Path(top, "files", os.path.normpath(f"/{folder}").lstrip("/")).mkdir(parents=True, exist_ok=True)
        cluster.put_files(name, f"{top}/files")


def _compare_values(plans: Sequence[_Plan], is_run: bool) -> None:
    """Functions whose replicas import alike share an import. A deployment is refused if a value differs, unless it does at every import."""
    groups: dict[str, list[Values]] = {}
    for plan in plans:
        needs = plan.definition.needs
        groups.setdefault(repr((plan.folder, needs.files, plan.values.environment(), sorted(needs.volumes))), []).append(plan.values)
    for group in groups.values():
        with _blaming(group[0].definition):
            for each, imported in zip(group, group[0].import_anew(group), strict=True):
                each.imported = imported
            differing = [] if is_run else [list(filter(each.differs, each.reach.variables)) for each in group]
            if not any(differing):
                continue
            time.sleep(1)  # so that a time in whole seconds differs too
            second = group[0].import_anew(group)
        for each, places, again in zip(group, differing, second, strict=True):
            if titles := ", ".join(each.reach.variables[place].title for place in places if again[place] == each.imported[place]):
                with _blaming(each.definition):
                    cause = f"a deployment stores no values, and importing {each.definition.file} does not give the script's {titles}"
                    advice = "set that at the top level of the file, or pass it with env, secrets, files or an argument"
                    raise error_for("bad_argument", cause, advice)


def _prepared(
    cluster: Cluster, prefix: str, definitions: Sequence[Definition], code: CodeCopies, dry_run: bool = False, is_isolated: bool = False
) -> list[_Plan]:
    """Checks the secrets and values, copies the code, and creates the volumes that read-only mounts need. It changes no app."""
    if not definitions:
        raise DeploymentError("the app has no functions; add one with @app.function", "bad_argument")
    stored, plans, is_run = cluster.secrets(), [], prefix != definitions[0].app.name
    for each in definitions:
        with _blaming(each):
            folder = code.folder_of(each.module, each.path)
            names = [name for name in each.needs.secrets if is_run and (is_isolated or name not in stored)]
            own = {name: os.environ[name] for name in names if name in os.environ}
            plans.append(_Plan(each, prefix, folder, own, cluster.is_own))
            plans[-1].check(cluster, stored)
            plans[-1].values.sources = folder, list(plans[-1].files())
    _compare_values(plans, is_run)
    written = {name for each in definitions for name in each.needs.written_volumes}
    readers = {name: each for each in definitions for name in each.needs.followed_volumes & written}
    new = [name for name in sorted(readers.keys() - cluster.volumes()) if "~" not in name] if readers else []  # another owner's exists
    if new and not dry_run:
        _start(cluster, plans, dry_run=True)
    for name in () if dry_run else new:
        with _blaming(readers[name]):
            _create_volume(cluster, name, definitions)
        print(f"covey: the volume {name} is new, and starts empty", file=sys.stderr, flush=True)
    return plans


def _start(client: Client, plans: Sequence[_Plan], **how: bool) -> list[dict[str, Any]]:
    """Returns peerd's description of each app."""
    try:
        return client.deploy([each.app() for each in plans], interpreter="python3", **how)
    except NotDeployed as refusal:
        outcomes = list(zip(plans, refusal.outcomes, strict=True))
    failures: list[Failure] = []
    lines = []
    for plan, each in outcomes:
        if each["state"] == "unchanged" and "error" in each and each["error"] not in failures:  # a file can fail all its functions alike
            failures.append(each["error"])
            lines.append(f"{plan.definition.place}: {plan.definition.name}: {each['error']['message']}")
    kept = {plan.name: each["error"]["message"] for plan, each in outcomes if each["state"] == "deployed"}
    lines += [f"The app {name} keeps its new build. {why}" for name, why in kept.items()]
    if restored := sorted(plan.name for plan, each in outcomes if each["state"] == "rolled_back"):
        fate = "The previous build of each is now that of this failed deployment, so `peerd app rollback` would install it."
        lines.append(f"Rolled back: {', '.join(restored)}. {fate}")
    raise error_for(failures[0]["code"], failures[0]["cause"], failures[0]["remedy"], "\n".join(lines), DeploymentError)


def _count_spawned(client: Client, app: str) -> int:
    """Returns the number of its spawned calls that have not ended, as far as the daemons can read them."""
    return sum(client.ask_about_function(app, {"verb": "pending"}, asks_all=True))


class Run:
    """The temporary apps of one `app.run()`, which end with the scope of `client`. Thread-safe."""

    def __init__(self, cluster: Cluster, client: Cluster, app: str, is_isolated: bool, code: CodeCopies) -> None:
        self._code = code  # a variant starts later, and gets the same
        self._cluster, self._client, self._app, self._is_isolated = cluster, client, app, is_isolated
        self._prefix, self._pid, self._began = f"{app}-{os.urandom(3).hex()}", os.getpid(), time.monotonic()
        self._mutex = threading.Lock()  # guards the client
        self._started: dict[str, tuple[_Plan, Route]] = {}
        self._failures: list[str] = []
        self._values = Store(cluster, self._prefix)

    def start(self, definitions: Sequence[Definition]) -> None:
        cluster, client = self._cluster, self._client
        plans = _prepared(client, self._prefix, definitions, self._code, is_isolated=self._is_isolated)
        key = client.functions_key()
        for plan in plans:
            with _blaming(plan.definition):
                plan.entry, plan.is_isolated = self._values.add(plan.name, plan.values), self._is_isolated
        started = _start(client, plans, temporary=True)
        for plan, about in zip(plans, started, strict=True):
            route = routes[plan.name] = Route(plan.name, cluster, about["url"] if cluster.is_own else client.forward(plan.name), key)
            route.store = self._values
            plan.expire_trial(route)
            self._started[plan.definition.deployed_name] = plan, route

    def route_of(self, definition: Definition) -> Route:
        if definition.deployed_name not in self._started:
            with self._mutex:
                if definition.deployed_name not in self._started:
                    self.start([definition])
        return self._started[definition.deployed_name][1]

    def routes_of(self, name: str) -> list[Route]:
        """Returns those of a definition and of its variants."""
        return [route for plan, route in list(self._started.values()) if plan.definition.name == name]

    def route_for_state(self) -> tuple[Route, str]:
        """Returns the route and token of the function that is cheapest to start."""
        able = [(plan.definition, route) for plan, route in list(self._started.values()) if not plan.definition.serving.asgi]
        if not able:
            raise Error("the script reaches an app's state through a function that is no ASGI app; add one", "bad_argument")
        definition, route = min(able, key=lambda each: (each[0].needs.counts["gpus"], each[0].is_class))
        return route, definition.token()

    def await_spawned_calls(self) -> None:
        """The outcome of a call names those that it has spawned. Only the daemons know those of web requests."""
        quiet_rounds, announced = 0, set()
        while quiet_rounds < 2 and os.getpid() == self._pid:  # a call may end just after it has spawned one of a function that was counted
            quiet_rounds += 1
            for plan, route in list(self._started.values()):
                if (count := _count_spawned(self._cluster, route.name)) and route.name not in announced:
                    announced.add(route.name)
                    print(f"covey: waiting for {count} spawned calls of {plan.definition.name}", file=sys.stderr, flush=True)
                if count or route.unfetched:
                    self._failures += await_unfetched(route, plan.definition.token())
                    quiet_rounds = 0
                    time.sleep(0.05)

    def _remove(self, own: Sequence[Route], losses: list[tuple[Route, Loss]]) -> None:
        """Adds to `losses`, and to the failures those that replicas have reported."""
        try:
            losses += [each for route in own for each in losses_with_hosts(route)]
            removed = self._client.remove_apps([each.name for each in own], time.monotonic() - self._began)
        except Error:
            writers = [route for plan, route in self._started.values() if plan.definition.needs.written_volumes]
            losses += [(each, Loss("unconfirmed", "no daemon has confirmed the last commit of its volumes")) for each in writers]
            raise
        losses += [(route, each) for route, some in zip(own, removed, strict=True) for each in some]
        notes = self._client.ask_about_function(self._prefix, {"verb": "notes"}, asks_all=True)
        self._failures += [each["text"] for some in notes for each in some]
        if self._is_isolated:
            self._client.ask_about_function(self._prefix, {"verb": "end_run"}, asks_all=True)

    def end(self) -> None:
        """Raises what is lost or left behind, also while another exception leaves the block."""
        if os.getpid() != self._pid:
            return
        if not self._started:
            return self._values.close()
        own, losses = [route for _, route in self._started.values()], list[tuple[Route, Loss]]()
        for route in own:
            routes.pop(route.name, route).close()
        try:
            with self._mutex:
                self._remove(own, losses)
        except Error as obstacle:
            advice = f"use `peerd app remove {self._prefix}` if its apps are still listed, and delete apps/{self._prefix} in the storage"
            self._failures.append(f"cannot end the run of {self._app}: {obstacle}; {advice}")
        self._values.close()
        check_losses(losses, self._failures)
        if self._failures:
            raise Error("\n".join(self._failures))


@contextlib.contextmanager
def running(cluster: Cluster, app: str, definitions: Sequence[Definition], is_isolated: bool) -> Iterator[Run]:
    """Deploys the definitions under a new prefix, and removes them afterwards."""
    with contextlib.ExitStack() as stack:
        client = stack.enter_context(cluster.scope())
        assert isinstance(client, Cluster)
        run = Run(cluster, client, app, is_isolated, stack.enter_context(contextlib.closing(CodeCopies())))
        stack.callback(run.end)
        run.start(definitions)
        running_apps[app] = run.route_for_state
        stack.callback(lambda: running_apps.pop(app, None))
        try:
            yield run
        except SystemExit as ending:
            if not ending.code:
                run.await_spawned_calls()
            raise
        run.await_spawned_calls()


def _update_schedules(cluster: Cluster, plans: Sequence[_Plan], old_schedules: set[str]) -> None:
    """Tries each, because the apps have rolled already. Removals come first, and so make room."""
    failures: dict[str, Error] = {}
    for plan in sorted(plans, key=lambda each: each.has_schedule):
        try:
            with _blaming(plan.definition):
                if plan.has_schedule:
                    cluster.add_schedule(plan.schedule())
                elif plan.name in old_schedules:
                    cluster.remove_schedule(plan.name)
        except DeploymentError as error:
            failures[plan.name] = error
    if failures:
        states = ", ".join(f"{name} is {'as before' if name in old_schedules else 'missing'}" for name in failures)
        text = "\n".join([*map(str, failures.values()), f"All apps are deployed, but not these schedules: {states}. Deploy again."])
        first = next(iter(failures.values()))
        raise error_for(first.code, first.cause, first.remedy, text, DeploymentError)


def _remove_functions(cluster: Cluster, names: Sequence[str]) -> None:
    """Their calls finish first, as those of a replaced build do."""
    began = time.monotonic()
    for name in names:
        print(f"covey: removing {name}, which is no longer defined, once its calls have ended", file=sys.stderr, flush=True)
        running = cluster.functions().get(name, set())
        with contextlib.suppress(Error):  # its removal reports a failed commit
            cluster.commit("app.reload", name)  # each replica finishes its calls and ends, however many more arrive
        while (running & cluster.functions().get(name, set()) or _count_spawned(cluster, name)) and time.monotonic() < began + _DRAIN_S:
            time.sleep(0.1)
    removed = cluster.remove_apps(names, time.monotonic() - began + EARLIER_S)
    check_losses((Route(name), each) for name, some in zip(names, removed, strict=True) for each in some)


def deploy(cluster: Cluster, app: str, definitions: Sequence[Definition], dry_run: bool = False) -> list[dict[str, Any]]:
    """Returns peerd's description of each app, or for a dry run, of each thing that it would send."""
    with contextlib.closing(CodeCopies()) as code:
        plans = _prepared(cluster, app, definitions, code, dry_run)
        if dry_run:
            checked = zip(plans, _start(cluster, plans, dry_run=True), strict=True)
            return [item | {"app": plan.name} for plan, each in checked for item in each["sent"]]
        gone = sorted(each for each in cluster.functions().keys() - {plan.name for plan in plans} if each.rpartition(".")[0] == app)
        old_schedules, key = cluster.schedules(), cluster.functions_key()
        started = _start(cluster, plans)
        for plan in plans:
            with contextlib.closing(Route(plan.name, cluster, key=key)) as route:
                plan.expire_trial(route)
        for name in old_schedules.intersection(gone):
            cluster.remove_schedule(name)
        try:
            _update_schedules(cluster, plans, old_schedules)
        finally:
            _remove_functions(cluster, gone)
    check_losses((Route(plan.name), Loss(**each)) for plan, about in zip(plans, started, strict=True) for each in about.get("losses", ()))
    return started
