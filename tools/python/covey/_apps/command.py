"""`peerd deploy FILE.py`, which peerd hands to Python."""

import argparse
import contextlib
import json
import os
import sys
from pathlib import Path

from .._exceptions import Error
from .app import App
from .cluster import MESH_VARIABLES, shared_cluster
from .deployment import deploy
from .loading import describe, load_module


def _load_app(file: str) -> App:
    path = Path(os.path.abspath(file))
    if not path.is_file():
        raise Error(f"there is no file {file}")
    root, names = path.parent, [] if path.name == "__init__.py" else [path.stem.replace(".", "_")]
    while (root / "__init__.py").is_file() and root != root.parent:
        root, names = root.parent, [root.name, *names]
    sys.path.insert(0, str(root))
    sys.argv = [file]
    if root != path.parent:
        sys.path.append(str(path.parent))  # as a script, it can import its neighbours
    try:
        with contextlib.redirect_stdout(sys.stderr):
            module = load_module(".".join(names), path)
    except (Exception, SystemExit) as error:  # noqa: BLE001
        raise Error(f"cannot load {file}:\n{describe(error, os.getcwd())}") from None
    apps = list({each: None for each in vars(module).values() if isinstance(each, App)})
    own = [app for app in apps if any(each.path == path for each in app._definitions.values())] or apps
    if not own:
        raise Error(f"{file} has no covey.App at its top level; to deploy it as a program, give --name")
    if len(own) > 1:
        raise Error(f"{file} has the apps {' and '.join(each.name for each in own)}; give each its own file, or use their deploy()")
    return own[0]


def main() -> int:
    parser = argparse.ArgumentParser("peerd deploy", allow_abbrev=False, add_help=False)
    parser.add_argument("file")
    parser.add_argument("--json", action="store_true")
    parser.add_argument("--dry-run", action="store_true")
    for flag, variable in MESH_VARIABLES.items():
        parser.add_argument(flag, dest=variable)
    given = parser.parse_args()
    os.environ.update({name: value for name in MESH_VARIABLES.values() if (value := getattr(given, name)) is not None})
    try:
        app = _load_app(given.file)
        described = deploy(shared_cluster(f"deploy {given.file}"), app.name, list(app._definitions.values()), given.dry_run)
    except Error as error:
        if given.json:
            fields = {"code": error.code, "cause": error.cause, "remedy": error.remedy or "correct the app", "message": str(error)}
            print(json.dumps({"error": fields, "event": "error"}), file=sys.stderr)
        print(f"peerd: {error}", file=sys.stderr)
        return 3 if error.code == "unreachable" else 1
    except KeyboardInterrupt:
        print("peerd: interrupted; the rolls that have begun continue", file=sys.stderr)
        return 130
    if given.dry_run:
        for each in () if given.json else described:
            print(f"{each['app']}  {each['kind']:8} {each['bytes']:12}  {each['name']}")
        print(json.dumps({"dry_run": True, "sent": described}) if given.json else "the request is valid; nothing was changed")
        return 0
    if given.json:
        print(json.dumps(described, indent=2))
    for each in () if given.json else described:
        for gateway in each["gateways"]:
            print(f"app {each['name']} serves build {each['build']} at {gateway['url']} on {gateway['machine']}")
    return 0
