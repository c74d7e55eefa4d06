"""Checks the options of functions and jobs, and turns them into those of peerd."""

import dataclasses
import datetime
import math
import os
import re
from collections.abc import Mapping, Sequence
from typing import Any

from .._control import Options
from .context import volume_of
from .image import Image
from .periods import cron_for
from .storage import Secret, Volume

WEB_PACKAGES = ("fastapi>=0.115", "pydantic>=2", "uvicorn>=0.30", "httptools")  # the wheel's extra `web`
STOP_GRACE_S = 30
_MAX_RETRY_DELAY_S = 60
_YEAR_S = 31_536_000


def check_name(name: object, what: str) -> str:
    if not isinstance(name, str) or not re.fullmatch(r"[A-Za-z0-9_][A-Za-z0-9_-]*", name):
        raise ValueError(f"the name of {what} has letters, digits, '_' and '-', unlike {name!r}")
    return name


def check_count(name: str, value: object, minimum: int, maximum: int) -> int:
    if isinstance(value, bool) or not isinstance(value, int) or not minimum <= value <= maximum:
        raise ValueError(f"{name} must be an integer from {minimum} to {maximum}, not {value!r}")
    return value


def check_seconds(name: str, value: object, maximum: int = _YEAR_S) -> int:
    """Returns whole seconds, rounded up."""
    if isinstance(value, bool) or not isinstance(value, (int, float)) or not 0 < value <= maximum:
        raise ValueError(f"{name} must be a number of seconds above 0 and up to {maximum}, not {value!r}")
    return math.ceil(value)


def check_list(name: str, value: object, kinds: tuple[type, ...]) -> list[Any]:
    if isinstance(value, str) or not isinstance(value, Sequence) or not all(isinstance(each, kinds) for each in value):
        raise TypeError(f"{name} must be a list of strings, not {value!r}")
    return list(value)


def check_mapping(name: str, value: Any, kinds: tuple[type, ...]) -> dict[str, Any]:
    if value is not None and not isinstance(value, Mapping):
        raise TypeError(f"{name} must be a dict, not {type(value).__name__}")
    for key, each in (value or {}).items():
        if not isinstance(key, str) or not key or "=" in key or not isinstance(each, kinds) or isinstance(each, bool):
            raise TypeError(f"{name} maps names without '=' to {kinds[0].__name__}, but has {key!r} with a {type(each).__name__}")
    return dict(value or {})


class Needs:
    """What each process of a function or job gets. Raises TypeError or ValueError."""

    def __init__(self, given: Mapping[str, Any]) -> None:
        self.image: Image = Image() if given["image"] is None else given["image"]
        if not isinstance(self.image, Image):
            raise TypeError(f"image must be a covey.Image, not {self.image!r}")
        limits = {"cpus": 1024, "gpus": 1024, "memory_mib": 1 << 30}
        self.counts = {name: check_count(name, given.get(name, 0), 0, limit) for name, limit in limits.items()}
        self.secrets = [each if isinstance(each, str) else each.name for each in check_list("secrets", given["secrets"], (str, Secret))]
        self.files = [os.fspath(each) for each in check_list("files", given.get("files", ()), (str, os.PathLike))]
        volumes = check_mapping("volumes", given["volumes"], (str, Volume))
        self.volumes = {path: each if isinstance(each, str) else each.name for path, each in volumes.items()}
        for path, name in self.volumes.items():
            if name.startswith(("/", "~/", ".")) or ":" in name:
                example = '{"/cache": "models", "/data:ro": "photos"}'
                raise ValueError(f"volumes maps folders to names, as in {example}, not {path!r} to {name!r}")
        self.pairs = {
            "resource": check_mapping("resources", given.get("resources"), (int,)),
            "where": check_mapping("where", given.get("where"), (str,)),
            "env": self.image._variables | check_mapping("env", given["env"], (str,)),
        }
        if (model := given.get("gpu_model")) is not None:
            self.pairs["where"]["gpu_model"] = check_name(model, "a model of GPU").upper()
            self.counts["gpus"] = self.counts["gpus"] or 1
        latest = {path: each for path, each in self.volumes.items() if "@" not in each.partition("/")[0].removesuffix("@latest")}
        self.latest_volumes = set(map(volume_of, latest.values()))  # those without a fixed version
        self.followed_volumes = {volume_of(each) for path, each in latest.items() if path.endswith(":ro")}
        self.written_volumes = {volume_of(each) for path, each in self.volumes.items() if not path.endswith(":ro")}

    def _attached_folders(self) -> list[str]:
        sources = [each for path, each in self.volumes.items() if not path.endswith((":ro", ":shared"))]
        return [os.path.normpath(each.replace("@latest", "")) + "/" for each in sources]

    def shares_folder_with(self, other: "Needs") -> bool:
        """Returns whether both write one folder, which is on one machine."""
        return any(a.startswith(b) or b.startswith(a) for a in self._attached_folders() for b in other._attached_folders())

    def options(self, is_app: bool) -> Options:
        """Returns all but that for the files."""
        options = self.image._options() | {name.replace("_", "-"): count for name, count in self.counts.items() if count}
        options |= {option: [f"{name}={value}" for name, value in pairs.items()] for option, pairs in self.pairs.items()}
        volumes = []
        for path, source in self.volumes.items():
            name, slash, folder = source.partition("/")
            # Functions pass files to each other, so a replica starts from the latest version, as a job does.
            volumes.append(f"{name}{'@latest' if is_app and '@' not in name else ''}{slash}{folder}={path}")
        return options | {"secret": self.secrets, "volume": volumes}


@dataclasses.dataclass
class Policy:
    """The options that apply to each call. Raises TypeError or ValueError."""

    timeout: float | None = None
    retries: int = 0
    retry_on: tuple[type[BaseException], ...] = ()
    retry_delay: float = 1

    def __post_init__(self) -> None:
        check_count("retries", self.retries, 0, 1000)
        if self.timeout is not None:
            check_seconds("timeout", self.timeout)
        if self.retry_delay != 0:
            check_seconds("retry_delay", self.retry_delay, _MAX_RETRY_DELAY_S)
        given: Any = self.retry_on
        self.retry_on = tuple(given) if isinstance(given, tuple | list) else (given,)
        if not all(isinstance(each, type) and issubclass(each, BaseException) for each in self.retry_on):
            raise TypeError(f"retry_on must be an exception class or a tuple of them, not {given!r}")

    def check_retries(self) -> None:
        if self.retry_on and not self.retries:
            raise ValueError("retry_on needs retries")

    def delay_after(self, attempt: int) -> float:
        return min(self.retry_delay * (1 << min(attempt, 30)), _MAX_RETRY_DELAY_S)


@dataclasses.dataclass
class Serving:
    """The other options of `App.function`. Raises TypeError or ValueError."""

    min_replicas: int = 0
    max_replicas: int | None = None
    concurrency: int = 1
    idle_timeout: float = 60
    start_timeout: float = 600
    max_instances: int = 4
    listen: int | str | None = None
    token_secret: str | None = None
    allow_unauthenticated: bool = False
    asgi: bool = False
    wsgi: bool = False
    schedule: str | None = None
    zone: str | None = None
    server: bool | int = False
    disposable_files: bool = False

    def __post_init__(self) -> None:
        minimum = max(check_count("min_replicas", self.min_replicas, 0, 256), 1)
        self.replicas = minimum if self.max_replicas is None else check_count("max_replicas", self.max_replicas, minimum, 256)
        check_count("concurrency", self.concurrency, 1, 1000)
        check_count("max_instances", self.max_instances, 1, 1000)
        schedule: object = self.schedule
        self.period = 0
        if isinstance(schedule, int | float | datetime.timedelta) and not isinstance(schedule, bool):
            self.schedule, self.period = cron_for(schedule)
        if not isinstance(self.server, bool) and check_count("server", self.server, 1, 65535) and self.replicas > 1:
            raise ValueError('replicas cannot share a port; let the server listen at os.environ["PORT"], and write server=True')
        for name in ("wsgi", "server", "asgi", "allow_unauthenticated"):
            if getattr(self, name) and self.listen is None:
                raise ValueError(f"{name} needs listen, where 0 is any free port")
        self.asgi = self.asgi or self.wsgi or bool(self.server)  # all get plain requests instead of calls
        self.idle_timeout = check_seconds("idle_timeout", self.idle_timeout)
        self.start_timeout = check_seconds("start_timeout", self.start_timeout, 3600)
        if isinstance(self.listen, bool) or not isinstance(self.listen, int | str | None):
            raise TypeError(f'listen must be a port or "IP:PORT", not {self.listen!r}')
        flags = [(name, bool) for name in ("allow_unauthenticated", "asgi", "disposable_files")]
        for name, kind in (*flags, ("token_secret", str), ("schedule", str), ("zone", str)):
            if (value := getattr(self, name)) is not None and not isinstance(value, kind):
                raise TypeError(f"{name} must be a {kind.__name__}, not {value!r}")
        if self.schedule is None and self.zone is not None:
            raise ValueError("zone needs schedule")
        if self.schedule is not None and self.asgi:
            raise ValueError("an ASGI app or a server cannot have a schedule")


POLICY_OPTIONS, SERVING_OPTIONS = (tuple(each.name for each in dataclasses.fields(kind)) for kind in (Policy, Serving))
_OF_PROCESSES = ("cpus", "gpus", "gpu_model", "memory_mib", "resources", "where", "env", "secrets")
REPLICA_OPTIONS = (*_OF_PROCESSES, "max_replicas", "concurrency")
OPTIONS = ("name", "image", "volumes", "files", *_OF_PROCESSES, *SERVING_OPTIONS, *POLICY_OPTIONS)
