"""The environment of a function or job, as options of peerd."""

import copy
import hashlib
import os
import tempfile

from .._control import Options
from .cluster import user_folder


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
        if self._base == "":
            raise ValueError("the base of an image is empty; leave it out, or name an image")

    def __repr__(self) -> str:
        packages = f".pip_install({', '.join(map(repr, self._requirements))})" if self._requirements else ""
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

    def _flags(self) -> list[str]:
        return [f"--{name}={value}" for name, value in self._options().items()]

    def _options(self) -> Options:
        options: Options = {"image": self._base} if self._base else {}
        if self._requirements:
            # The path is part of the name under which peerd caches the packages.
            text = "".join(f"{each}\n" for each in self._requirements).encode()
            path = user_folder("XDG_CACHE_HOME", ".cache") / "requirements" / f"{hashlib.sha256(text).hexdigest()[:32]}.txt"
            if not path.exists() or path.read_bytes() != text:
                path.parent.mkdir(parents=True, exist_ok=True)
                with tempfile.NamedTemporaryFile(dir=path.parent, delete=False) as file:
                    file.write(text)
                os.replace(file.name, path)
            options["pip"] = str(path)
        return options
