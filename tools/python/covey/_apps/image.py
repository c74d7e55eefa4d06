"""The environment of a function or job, as options of peerd."""

import copy
import hashlib
import os
import re
import tempfile
from collections.abc import Mapping
from pathlib import Path

from .._control import Options
from .cluster import user_folder


def _cached(pattern: str, text: str) -> str:
    """Returns the path of a file with this text. That is part of the name under which peerd caches what it builds."""
    data = text.encode()
    path = user_folder("XDG_CACHE_HOME", ".cache") / pattern.format(hashlib.sha256(data).hexdigest()[:32])
    if not path.exists() or path.read_bytes() != data:
        path.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.NamedTemporaryFile(dir=path.parent, delete=False) as file:
            file.write(data)
        os.replace(file.name, path)
    return str(path)


class Image:
    """An environment, which is built on this machine at its first use and then cached. Its methods return a new Image.

    Args:
        base: A registry reference such as "python:3.12-slim", a Containerfile, a saved archive or a root folder, with Python 3.10 or
            later. Without one, programs see the files of their host, and packages are installed for a copy of this Python.

    Examples:
        >>> covey.Image("python:3.12-slim").pip_install("numpy==2.*")
        covey.Image('python:3.12-slim').pip_install('numpy==2.*')
    """

    def __init__(self, base: str | os.PathLike[str] | None = None) -> None:
        self._base = None if base is None else os.fspath(base)
        self._requirements: tuple[str, ...] = ()
        self._system_packages: tuple[str, ...] = ()
        self._variables: dict[str, str] = {}
        if self._base == "":
            raise ValueError("the base of an image is empty; leave it out, or name an image")

    def __repr__(self) -> str:
        packages = f".pip_install({', '.join(map(repr, self._requirements))})" if self._requirements else ""
        if self._system_packages:
            packages = f".apt_install({', '.join(map(repr, self._system_packages))}){packages}"
        if self._variables:
            packages += f".env({self._variables!r})"
        return f"covey.Image({'' if self._base is None else repr(self._base)}){packages}"

    def pip_install(self, *packages: str, requirements: str | os.PathLike[str] | None = None) -> "Image":
        """Adds packages. pip resolves those of all calls together.

        Args:
            packages: Lines of a requirements file, such as "torch==2.*" or "--extra-index-url URL".
            requirements: The path of such a file.
        """
        for each in packages:
            if not isinstance(each, str) or not each.strip() or "\n" in each:
                raise TypeError(f"pip_install takes one package in each argument, not {each!r}")
        if not packages and requirements is None:
            raise TypeError("pip_install needs packages or `requirements`")
        result = copy.copy(self)
        result._requirements += packages
        if requirements is not None:
            result._requirements += ('-r "' + os.path.abspath(requirements) + '"',)
        return result

    def apt_install(self, *packages: str) -> "Image":
        """Adds packages of Debian or Ubuntu, before those of pip. The base must be a registry reference, and this machine needs buildah.

        Args:
            packages: Names, such as "ffmpeg" or "git=1:2.39.*".
        """
        if not packages or not all(isinstance(each, str) and re.fullmatch(r"[a-z0-9][\w.+:=~*/-]*", each) for each in packages):
            raise TypeError(f"apt_install takes one package in each argument, not {packages!r}")
        if self._base is None or not re.fullmatch(r"\w[\w./:@-]*", self._base) or Path(self._base).is_file():
            raise ValueError('apt_install needs a base from a registry, as in covey.Image("python:3.12-slim"); or use a Containerfile')
        result = copy.copy(self)
        result._system_packages += packages
        return result

    def env(self, variables: Mapping[str, str]) -> "Image":
        """Adds variables for the programs that run in it, not for its build. They are stored in plain text.

        Args:
            variables: The option `env` of a function, job or command overrides them.
        """
        if not all(isinstance(name, str) and name and "=" not in name and isinstance(each, str) for name, each in variables.items()):
            raise TypeError("env maps names without '=' to str")
        result = copy.copy(self)
        result._variables = self._variables | dict(variables)
        return result

    def _source(self) -> str:
        """Returns what `--image` takes, or an empty text."""
        if not self._base or not self._system_packages:
            return self._base or ""
        has_registry = re.match(r"(localhost|[^/]*[.:][^/]*)/", self._base)
        names = " ".join(f"'{each}'" for each in self._system_packages)
        install = f"DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends {names}"
        text = f"FROM {'' if has_registry else 'docker.io/'}{self._base}\nRUN apt-get update && {install} && rm -rf /var/lib/apt/lists/*\n"
        return _cached("containerfiles/{}/Containerfile", text)

    def _options(self) -> Options:
        options: Options = {"image": self._source()} if self._base else {}
        if self._requirements:
            options["pip"] = _cached("requirements/{}.txt", "".join(f"{each}\n" for each in self._requirements))
        return options
