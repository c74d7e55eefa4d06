// Python projects as lists of packages: pyproject.toml, uv.lock, and a script's inline metadata (PEP 723). Python reads the TOML.
#pragma once

#include <covey/process/detail/image_builder.hpp>

namespace covey::detail::images {

/// What to install for a project. It does not depend on the project's code.
struct python_project {
    bool needs_uv = false;
    std::string python = "python3";  ///< this machine's interpreter for it
    std::string top;                 ///< the folder of its workspace
    std::string settings = "{}";     ///< as JSON, for install_packages_script
    std::string exported;            ///< uv's list of its packages
    words arguments;                 ///< for pip or uv
};

/// Prints the fields of python_project for a file. Further arguments choose extras and groups, and "choose" allows another Python.
inline constexpr const char* read_project_script = R"py(import sys
del sys.path[0]
import glob, json, os, re, shutil, subprocess
try:
    import tomllib
except ImportError:
    try:
        from pip._vendor import tomli as tomllib
    except ImportError:
        sys.exit("reading it needs Python 3.11, or pip")
file, may_choose = sys.argv[1], "choose" in sys.argv[2:]
chosen = sorted(set(sys.argv[2:]) - {"choose"})
folder, name = os.path.split(file)
is_script = not name.endswith((".toml", ".lock"))
if is_script and chosen:
    sys.exit("a script has no extras or groups")

def read(path, inline=False):
    try:
        with open(path, encoding="utf-8-sig") as opened:
            text = opened.read()
        if inline:
            blocks = re.findall(r"(?m)^# /// script[ \t]*\n((?:^#(?: .*)?\n)*?)^# ///[ \t]*$", text)
            if len(blocks) != 1:
                sys.exit(f"it needs one block from '# /// script' to '# ///', and has {len(blocks)}")
            longest = re.search(r"(?m)^# /// script[ \t]*\n((?:^#(?: .*)?\n)*)^# ///[ \t]*$", text)[1]
            try:
                return tomllib.loads(re.sub(r"(?m)^# ?", "", longest))
            except ValueError:  # another block may follow at once
                text = re.sub(r"(?m)^# ?", "", blocks[0])
        return tomllib.loads(text)
    except UnicodeError:
        sys.exit(f"{path} is not UTF-8; save it as that")
    except (OSError, ValueError) as error:
        sys.exit(f"{path}: {error}")

def get(table, path, kind):
    for key in path.split("."):
        table = table.get(key) if isinstance(table, dict) else None
    if table is not None and not isinstance(table, kind):
        sys.exit(f"{path} must be a {'table' if kind is dict else kind.__name__}")
    return table or kind()

def uv(*words):
    if not shutil.which("uv"):
        sys.exit("it is a project of uv, which is not in PATH; install it (PyPI: uv)")
    done = subprocess.run(["uv", *words], stdout=subprocess.PIPE, text=True, cwd=folder)
    return done.stdout if done.returncode == 0 else sys.exit(done.returncode)

def is_too_old(wanted):
    try:
        from pip._vendor.packaging.specifiers import SpecifierSet
        return "%d.%d.%d" % sys.version_info[:3] not in SpecifierSet(wanted)
    except (ImportError, ValueError):
        return False

def dynamic_version(place, whole, roots):
    """Reads it where the common backends do, or else from the project's own environment. It runs none of the project's code."""
    module, setting = re.sub(r"\W+", "_", whole["project"]["name"]).lower(), get(whole, "tool.setuptools.dynamic.version", dict)
    stem, _, variable = (get(setting, "attr", str) or f"{get(whole, 'tool.flit.module.name', str) or module}.__version__").rpartition(".")
    assigned = rf"(?m)^(?:{re.escape(variable)}|VERSION) *(?::[^=]*)?= *['\"]v?(\d[^'\"]*)"
    places = [(get(whole, f"tool.{backend}.version.path", str), assigned) for backend in ("hatch", "pdm")]
    places += [(setting["file"], r"(\S+)")] if isinstance(setting.get("file"), str) else []
    places += [(os.path.join(root, stem.replace(".", "/") + end), assigned) for root in roots for end in ("/__init__.py", ".py")]
    places += [(path, r"(?m)^Version: (\S+)") for path in glob.glob(f"{glob.escape(top)}/.venv/lib/*/site-packages/{module}-*.dist-info/METADATA")]
    for path, pattern in places:
        if os.path.isfile(os.path.join(place, path)):
            with open(os.path.join(place, path), errors="replace") as opened:
                if found := re.search(pattern, opened.read(1 << 20)):
                    return found[1]
    return ""

def describe_code(place, whole):
    """Returns what an editable install would add."""
    if not get(whole, "project.name", str) or not get(whole, "tool.uv", dict).get("package", "build-system" in whole):
        return []
    find = get(whole, "tool.setuptools", dict).get("packages")
    roots = [*(get(find, "find.where", list) if isinstance(find, dict) else []), get(whole, "tool.setuptools.package-dir", dict).get(""),
             get(whole, "tool.uv.build-backend", dict).get("module-root"),
             *map(os.path.dirname, get(whole, "tool.hatch.build.targets.wheel.packages", list))]
    roots = [each for each in roots if each is not None] or ["src" if os.path.isdir(f"{place}/src") else "."]
    return [{"name": whole["project"]["name"], "version": get(whole, "project.version", str) or dynamic_version(place, whole, roots),
             "roots": [os.path.relpath(os.path.join(place, each), folder) for each in roots],
             "entries": {**get(whole, "project.entry-points", dict), "console_scripts": get(whole, "project.scripts", dict)}}]

def normal(name):
    return re.sub(r"[-_.]+", "-", str(name).strip()).lower()

def members(kind, name, seen):
    """Yields the requirements of an extra or group, with those that it includes."""
    table = get(whole, "project.optional-dependencies" if kind == "extra" else "dependency-groups", dict)
    table, name = {normal(key): value for key, value in table.items()}, normal(name)
    if name not in table:
        sys.exit(f"it has no {kind} {name}; it has {', '.join(table) or 'none'}")
    if (kind, name) in seen:
        return
    seen.add((kind, name))
    for each in get(table, name, list):
        parts = isinstance(each, str) and re.match(r"\s*([\w.-]+)\s*(?:\[(.*?)\])?", each)
        if isinstance(each, dict) and "include-group" in each:
            yield from members("group", each["include-group"], seen)
        elif parts and normal(parts[1]) == normal(project.get("name")):  # pip would look for the project in an index
            if ";" in each:
                sys.exit(f"only uv can install {each}; run `uv lock`")
            for extra in filter(None, (parts[2] or "").split(",")):
                yield from members("extra", extra, seen)
        else:
            yield each

whole = read(file, True) if is_script else read(f"{folder}/pyproject.toml" if name == "uv.lock" else file)
project = whole if is_script else get(whole, "project", dict)
top = folder
while not is_script and top != "/" and not os.path.exists(f"{top}/uv.lock"):
    top = os.path.dirname(top)
if top != folder and not (os.path.exists(f"{top}/uv.lock") and "workspace" in get(read(f"{top}/pyproject.toml"), "tool.uv", dict)):
    top = folder
is_locked = os.path.exists(f"{file}.lock" if is_script else f"{top}/uv.lock")
wanted = get(project, "requires-python", str)
needs_uv = is_locked or bool(get(whole, "tool.uv", dict)) or bool(may_choose and is_too_old(wanted) and shutil.which("uv"))
code, python, exported = [] if is_script else describe_code(folder, whole), "python3", ""
if needs_uv:
    choice = ["--script", file] if is_script else ["--project", folder]
    exported = uv("export", "--quiet", *choice, *chosen, "--no-header", "--no-annotate", "--no-editable", *["--locked"] * is_locked,
                  *["--no-emit-workspace"] * (not is_script))
    if may_choose:
        python = uv("python", "find", *choice).strip()
    arguments = ["--script", file, "--active"] if is_script else [*choice, *chosen, "--frozen", "--no-install-workspace"]
    local = [name for name, source in get(whole, "tool.uv.sources", dict).items() if "'path':" in repr(source)]
    if not is_script and os.path.exists(f"{top}/uv.lock"):
        lock = read(f"{top}/uv.lock")
        for each in get(lock, "package", list):
            place = os.path.normpath(os.path.join(top, get(each, "source.editable", str)))
            if each["name"] in get(lock, "manifest.members", list) and "editable" in each["source"] and place != folder:
                code += describe_code(place, read(f"{place}/pyproject.toml"))
            local += [each["name"]] if {"editable", "directory"} & set(each["source"]) else []
    arguments += [f"--reinstall-package={each}" for each in local]  # uv's own cache misses changes of their code
else:
    if not is_script and (not project or "dependencies" in get(project, "dynamic", list)):
        sys.exit("it does not list its dependencies in [project]; name a requirements file instead")
    arguments = get(project, "dependencies", list)
    pairs = [(kind, normal(value)) for kind, value in (each[2:].split("=", 1) for each in chosen)]
    for kind, value in pairs:
        listed = list(members("extra" if kind == "extra" else "group", value, set()))
        arguments += listed if kind == "extra" or ("no-group", value) not in pairs else []
    if not all(isinstance(each, str) and re.match(r"\s*\w", each) and "\0" not in each for each in arguments):
        sys.exit("each of its dependencies must be a text that begins with a package's name")
settings = json.dumps({"python": "" if needs_uv else wanted, "code": code}, sort_keys=True)
sys.stdout.buffer.write(os.fsencode("\0".join(["uv" if needs_uv else "pip", python, top, settings, exported or "\n", *arguments])))
)py";

/// Creates a virtual environment that also sees the packages of the running interpreter, and runs pip or uv for it. The arguments are its
/// folder, a project's settings, the path of uv or an empty text, and those of the installer. A project's own code stays with the job.
inline constexpr const char* install_packages_script = R"py(import sys
del sys.path[0]
import importlib.util, json, os, re, site, venv
to, project, uv, arguments = sys.argv[1], json.loads(sys.argv[2]), sys.argv[3], sys.argv[4:]
has_pip, python = importlib.util.find_spec("pip"), f"{to}/bin/python"
if not uv and not has_pip and not importlib.util.find_spec("ensurepip"):
    sys.exit("this Python has no pip; install it (Debian: python3-pip)")
venv.create(to, symlinks=True, with_pip=not has_pip and not uv)
os.symlink("lib/python%d.%d/site-packages" % sys.version_info[:2], f"{to}/site")
inherited = [each for each in site.getsitepackages() if os.path.isdir(each)]
sys.path.append(f"{to}/site")
if project.get("python"):
    from pip._vendor.packaging.specifiers import SpecifierSet
    if (version := "%d.%d.%d" % sys.version_info[:3]) not in SpecifierSet(project["python"]):
        sys.exit(f"it needs Python {project['python']}, and this is {version}; install uv, or use --conda or an image that has it")

def write(path, text, mode=0o644):
    os.makedirs(os.path.dirname(f"{to}/{path}"), exist_ok=True)
    with open(f"{to}/{path}", "w", encoding="utf-8") as file:
        file.write(text)
    os.chmod(file.name, mode)

write("site/covey-inherited.pth", "".join(f"import site; site.addsitedir({each!a})\n" for each in inherited))
for name in ("pip", "pip3", "pip%d.%d" % sys.version_info[:2]) if has_pip or not uv else ():
    write(f"bin/{name}", f"#!{python}\nimport runpy\nrunpy.run_module('pip', run_name='__main__', alter_sys=True)\n", 0o755)
for each in project.get("code", []):
    name = re.sub(r"\W+", "_", each["name"])
    write(f"site/covey-{name}.pth", "".join(f"import os, sys; top = os.environ.get('COVEY_PYTHON_PROJECT'); "
          f"top and sys.path.append(os.path.normpath(os.path.join(top, {root!a})))\n" for root in each["roots"]))
    for command, entry in each["entries"]["console_scripts"].items():
        module, _, function = entry.partition("[")[0].partition(":")
        call = f"operator.attrgetter({function.strip()!a})(importlib.import_module({module.strip()!a}))()"
        write(f"bin/{os.path.basename(command)}", f"#!{python}\nimport importlib, operator, sys\n"
              f"if __name__ == '__main__':\n    sys.exit({call})\n", 0o755)
    release = each["version"] or "0+unknown"  # as versioneer and others write it
    if not each["version"]:
        print(f"the version of {each['name']} is computed by its build, so the job sees {release}; set project.version", flush=True)
    info = "site/%s-%s.dist-info" % (name, re.sub(r"[^\w.!+]", "_", release))
    write(f"{info}/METADATA", f"Metadata-Version: 2.1\nName: {each['name']}\nVersion: {release}\n")
    write(f"{info}/RECORD", "")
    write(f"{info}/entry_points.txt", "".join(f"[{group}]\n" + "".join(f"{key} = {value}\n" for key, value in entries.items())
                                              for group, entries in each["entries"].items()))
if uv:
    os.environ.update(VIRTUAL_ENV=to, UV_PROJECT_ENVIRONMENT=to)
    os.execv(uv, [uv, "sync", "--python", python, "--inexact", "--no-editable", "--link-mode=copy", "--compile-bytecode", *arguments])
if arguments:
    os.environ["PYTHONPATH"] = ":".join(filter(None, [f"{to}/site", os.environ.get("PYTHONPATH")]))
    nowhere_else = ["--no-user", "--target=", "--root=/", "--prefix", to]  # whatever the user's settings say
    os.execv(python, [python, "-u", "-m", "pip", "install", "--no-input", "--disable-pip-version-check", *nowhere_else, *arguments])
)py";

}  // namespace covey::detail::images
