"""Collects the code that a replica needs: the user's modules, and the part of covey that serves them."""

import ast
import importlib.machinery
import importlib.util
import marshal
import os
import shutil
import sys
import tempfile
import zipfile
from collections.abc import Iterator
from pathlib import Path

from .._control_errors import error_for
from .cluster import PACKAGE

RUNTIME = "covey-replica.zip"
# A replica's image need not have covey, so `_apps` may import only these from the rest of the package.
_SHARED = ("_bar.py", "_devices.py", "_exceptions.py", "_running.py", "_signals.py", "durable.py")
_STATE = ("_caches.py", "_changes.py", "_environment.py", "_generators.py", "_library_settings.py", "_names.py", "_protocol.py")
_CLIENT = ("_control.py", "_control_errors.py", "_control_session.py", "_peerd.py")
_MAIN = b"""import os, sys
sys.version_info >= (3, 10) or sys.exit("the image needs Python 3.10 or later")
sys.path[0] = os.path.abspath(sys.path[0])
from covey._apps.replica import main
main()
"""


def write_runtime(path: Path) -> None:
    """Writes a program for Python. Its bytecode shortens each start, and another version of Python ignores it."""
    files = {f"covey/_apps/{each.name}": each.read_bytes() for each in sorted((PACKAGE / "_apps").glob("*.py"))}
    files["covey/__init__.py"] = files.pop("covey/_apps/shipped_package.py")
    files |= {f"covey/{name}": (PACKAGE / name).read_bytes() for name in _SHARED + _STATE + _CLIENT} | {"__main__.py": _MAIN}
    with zipfile.ZipFile(path, "w") as archive:
        for name, text in files.items():
            header = importlib.util.MAGIC_NUMBER + (1).to_bytes(4, "little") + bytes(8)  # PEP 552, with a hash that is not checked
            code = compile(text, name, "exec", dont_inherit=True, optimize=0)
            archive.writestr(zipfile.ZipInfo(name), text)
            archive.writestr(zipfile.ZipInfo(name + "c"), header + marshal.dumps(code))


def root_of(module: str, path: Path) -> Path:
    """Returns the folder from which the module is imported."""
    return path.parents[module.count(".") + (path.name == "__init__.py")]


def _imports_of(path: Path) -> Iterator[str]:
    """Yields the top-level names that a file imports, also inside its functions."""
    try:
        tree = ast.parse(path.read_bytes())
    except (SyntaxError, ValueError):
        return  # importing it reports that
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from (each.name.partition(".")[0] for each in node.names)
        elif isinstance(node, ast.ImportFrom) and node.level == 0 and node.module:
            yield node.module.partition(".")[0]


def _is_environment(folder: Path) -> bool:
    return (folder / "pyvenv.cfg").exists() or (folder / "conda-meta").exists()


def _files_of(root: Path, name: str) -> Iterator[Path]:
    """Yields a module, or all files of a package. A folder without `__init__.py` may hold data, so only its Python files count."""
    is_package = (root / name / "__init__.py").is_file()
    yield from (each for suffix in importlib.machinery.all_suffixes() if (each := root / (name + suffix)).is_file())
    for folder, folders, names in os.walk(root / name, followlinks=is_package) if is_package or name not in sys.stdlib_module_names else ():
        folders[:] = [each for each in folders if not each.startswith(("__pycache__", ".")) and not _is_environment(Path(folder, each))]
        for link in filter(Path.is_symlink, [Path(folder, each) for each in folders if is_package]):
            if any(each.resolve().is_relative_to(link.resolve()) for each in link.parents):
                raise error_for("bad_argument", f"cannot send {link}, a link to a folder that contains it", "move it out of the package")
        yield from (Path(folder, each) for each in names if each[0] != "." and (is_package or each.endswith(".py")))


def copy_modules(module: str, path: Path, target: Path) -> None:
    """Copies a module, and whatever it imports from its own root. Those of an installed package are left to the image."""
    root = root_of(module, path)
    follows_imports = root.name not in ("site-packages", "dist-packages")
    files = {path, *_files_of(root, module.partition(".")[0])} if path.parent != root else {path}
    unread, seen = list(files), {"covey"}
    while unread and follows_imports:
        file = unread.pop()
        for name in set(_imports_of(file)) - seen if file == path or file.suffix == ".py" else ():
            seen.add(name)
            found = set(_files_of(root, name)) - files
            files |= found
            unread += found
    for file in files:
        copy = target / file.relative_to(root)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, copy)


class CodeCopies:
    """Temporary folders with what replicas need for each file, as it was at the first request."""

    def __init__(self) -> None:
        self._top, self._pid = Path(tempfile.mkdtemp(prefix="covey-")), os.getpid()
        self._folders: dict[Path, Path] = {}

    def folder_of(self, module: str, path: Path) -> Path:
        if path not in self._folders:
            folder = self._top / str(len(self._folders))
            copy_modules(module, path, folder)
            if not self._folders:
                write_runtime(self._top / RUNTIME)
            os.link(self._top / RUNTIME, folder / RUNTIME)
            self._folders[path] = folder
        return self._folders[path]

    def close(self) -> None:
        if os.getpid() == self._pid:
            shutil.rmtree(self._top, ignore_errors=True)
