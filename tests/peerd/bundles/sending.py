"""What a command sends: sending.py CASE"""

import json
import os
import sqlite3
import subprocess
import sys
from pathlib import Path

from bundles.environments import make_wheel, need, need_pip, refused, start, submit, write
from bundles.projects import compile_c, run
from harness import PEERD, Process, peerd, run_case, until

SCHEDULE = ["schedule", "add", "--name", "later", "--cron", "0 0 29 2 *"]
CHECKS = [[*each, "--dry-run"] for each in (["submit"], ["submit", "--array", "1-2"], SCHEDULE, ["deploy", "--name", "web", "--listen", "0"])]


def enter():
    """The daemon's folder has none of the project's relative paths."""
    start()
    for name in ("VIRTUAL_ENV", "CONDA_PREFIX", "PYTHONPATH"):
        os.environ.pop(name, None)
    need("git")
    subprocess.run(["git", "init", "-q", "own/project"], check=True)
    os.chdir("own/project")


def sent(*arguments):
    listed = json.loads(run("submit", "--dry-run", "--json", *arguments)[0])["sent"]
    return {each["name"]: (each["kind"], each["bytes"]) for each in listed}


def arguments():
    enter()
    write(".gitignore", ".env\nkeys/\n")
    for name in (".env", "keys/a", "plain", "../beside"):
        write(name, "text\n")
    Path("alias").symlink_to(".env")
    for command in [*CHECKS, ["submit"], ["run", "--address", os.environ["COVEY_ADDRESS"], "--ranks", "1"]]:
        errors = run(*command, "true", "--exclude=.env", "plain", "../beside")[1]
        assert "name: ../beside, plain\n" in errors and ".env (ignored by git)" in errors, (command, errors)
    for options in (["--no-libraries"], ["--working-dir", ".", "--exclude", "alias"], ["--files", "plain"]):
        for word in (".env", os.path.abspath(".env"), "../project/keys/a", "keys/a", "alias"):
            assert not {word, ".env", "keys/a"} & sent(*options, "true", word).keys(), (options, word)
    assert "plain" not in sent("--exclude", "plain", "true", "plain")
    for options in (["--exclude", "!.env"], ["--files", ".env"]):
        run("submit", *options, "test", "-e", ".env")
    for rules in (["!.e*"], ["!*"], ["*", "!*/", "![.a]*", "!plain"]):
        options = [word for rule in rules for word in ("--exclude", rule)]
        assert not {".env", "keys/a"} & sent(*options, "true", ".env", "keys/a").keys(), rules
        run("submit", "--working-dir", ".", *options, "sh", "-c", "[ -e plain ] && [ ! -e .env ] && [ ! -e keys ] && [ ! -e .git ]")
    assert "keys/a" in sent("--files", "keys", "true")
    run("submit", "--working-dir", ".", "sh", "-c", "[ -L alias ] && [ ! -e alias ]")
    os.chdir("keys")
    assert "a" in sent("true", "a") and "a" in sent("--working-dir", ".", "true")


def renamed_files():
    """The main process of `peerd run` has the originals, and must not read another file than its workers."""
    enter()
    write("prod.toml", "prod\n")
    command = ["run", "--address", os.environ["COVEY_ADDRESS"], "-n", "1", "--files", "prod.toml=app.toml"]
    assert "applies only to the other hosts" in run(*command, "true")[1]
    write("app.toml", "test\n")
    result = subprocess.run([PEERD, *command, "touch", "ran"], capture_output=True, text=True, check=False)
    assert result.returncode != 0 and "would read your app.toml, which differs" in result.stderr and not Path("ran").exists(), result
    assert run("submit", *command[-2:], "cat", "app.toml")[0] == "prod\n"
    write("app.toml", "prod\n")
    output, errors = run(*command, "cat", "app.toml")
    assert output == "prod\n" and "warning" not in errors, errors


def live_files():
    enter()
    write(".gitignore", "*-wal\n")
    database = sqlite3.connect("app.db", isolation_level=None)
    database.executescript("pragma journal_mode=wal; create table t(i); pragma wal_checkpoint; insert into t values(7)")
    read = [sys.executable, "-c", "import sqlite3, sys; print(*sqlite3.connect((sys.argv + ['app.db'])[1]).execute('select i from t'))"]
    for way in ([*read, "app.db"], [*read, "../project/app.db"], ["--files", "app.db", *read], ["--working-dir", ".", *read]):
        assert run("submit", *way)[0] == "(7,)\n", way
    database.close()
    with Path("growing").open("wb") as growing:
        growing.truncate(100 << 20)
    writer = Process("sh", "-c", "while :; do echo >> growing; sleep 0.002; done")
    until(lambda: subprocess.run([PEERD, *CHECKS[0], "true", "growing"], capture_output=True, text=True, check=False).stderr,
          lambda errors: "growing has changed while it was read" in errors)
    writer.kill()


def own_builds():
    need("cc")
    enter()
    write("../tree/CMakeCache.txt", "")
    for prefix, is_by_name in (("build", False), ("build", True), ("../tree", True)):
        write(f"{prefix}/lib/empty", "")
        program = Path(prefix, "bin/train").resolve()
        compile_c(program, 'int puts(const char*); int main() { puts("submitted"); }')
        run(*SCHEDULE, "train" if is_by_name else program, PATH=f"{program.parent}:{os.environ['PATH']}")
        compile_c(program, 'int puts(const char*); int main() { puts("later"); }')
        assert run("schedule", "run", "later")[0] == "submitted\n", prefix


def dry_runs():
    enter()
    write("data/a", "123")
    write("../job.sh", ":\n")
    Path("link").symlink_to("data")
    job = ["--working-dir", ".", "--env", "WORD=private", "sh", "../job.sh"]
    expected = {"data": ("folder", 0), "data/a": ("file", 3), "link": ("link", 0), "job.sh": ("file", 2), "WORD": ("variable", 7)}
    found = sent(*job)
    assert expected.items() <= found.items() and "link/a" not in found, found
    for command in CHECKS:
        output = run(*command, *job)[0]
        assert all(f"  {name}\n" in output for name in expected) and "private" not in output, output
    write("lines", "a\n\n \t\n")
    assert "--each-line" in run(*CHECKS[0], "--each-line", "lines", "true")[0]


def env_files():
    enter()
    forms = {"a b  # why": "a b", "a#b=\\$c$1$": "a#b=$c$1$", " # none": "", "'${X} \\n\n#'": "${X} \\n\n#", r'"\"\n\$\d" # why': '"\n$\\d',
             "${V0}/${OWN}": "a b/mine", '"${COVEY_UNSET:-d e}"': "d e", "$OWN.x/$V0-y": "mine.x/a b-y", '"$OWN"': "mine",
             "'$OWN'": "$OWN", "${COVEY_UNSET:-$OWN/x}": "mine/x"}
    text = "\ufeff# note\n\nOWN\nA=1\nB=1\n" + "".join(f"export V{i} ={form}\n" for i, form in enumerate(forms))
    Path("one").write_bytes(text.replace("\n", "\r\n").encode())
    write("two", "A=2")
    expected = {f"V{i}={value}" for i, value in enumerate(forms.values())} | {"OWN=mine", "A=2", "B=3"}
    for command in (["submit", "-i"], ["run", "-n", "1"]):
        output = run(*command, "--env", "B=3", "--env-file", "one", "--env-file", "two", "env", "-0", OWN="mine")[0]
        assert not expected - set(output.split("\0")), command
    assert all("  A\n" in run(*command, "--env-file", "two", "true")[0] for command in CHECKS)
    for text, cause in (("\nA private", "line 2 is not"), ("A='private", "never closed"), ("A='x'private", "after the closing"),
                        ("A=${COVEY_UNSET}", "not set"), ("A=${", "neither"), ("A\0", "UTF-8"), ("COVEY_JOB_ID=1", "overridden"),
                        ("A=x\n" + "A=${A}${A}\n" * 40, "1 MiB"), ("A=x\n" + "A=$A$A\n" * 40, "1 MiB"), ("A=x$private", "not set"),
                        ("A=$(private)", "not run")):
        write("bad", text)
        errors = refused("--env-file", "bad", "true", code=2)
        assert cause in errors and "private" not in errors, errors
    assert all("cannot be read" in peerd("submit", "--env-file", each, "true", code=2) for each in ("missing", "."))


def warnings(*arguments):
    return "\n".join(line for line in run(*CHECKS[0], *arguments)[1].splitlines() if "warning" in line)


def exclusions():
    enter()
    write(".gitignore", "data\nmodules\ndist\n.env\n*.local\n")
    for name in ("data/a", "data/b.key", "c.key", "modules/x/dist/i.js", "dist/old", "conf/.env", "conf/app", "logs/a.local", "tracked.local"):
        write(name, "")
    subprocess.run(["git", "add", "-f", "tracked.local"], check=True)

    def files(*options):
        return {name for name, (kind, _) in sent(*options, "true").items() if kind == "file"} - {".gitignore"}

    job = ["--working-dir", ".", "--exclude", "*.key"]
    usual = {"conf/app", "tracked.local"}
    assert files(*job) == usual == files(*job, "--exclude", "!conf") and "logs" in sent(*job, "true")
    assert files(*job, "--files", "data", "--files", "c.key") == usual | {"data/a", "c.key"}
    assert files(*job, "--exclude", "!modules") == usual | {"modules/x/dist/i.js"}
    assert files("--exclude", "/data/a", "--files", "data=in") == {"in/b.key"}
    assert files("--files", "conf") == {"conf/app"}


def git_settings():
    need("git")
    enter()
    os.environ.update(XDG_CONFIG_HOME=os.path.abspath("settings"), GIT_CONFIG_GLOBAL=os.path.abspath("config"), GIT_CONFIG_NOSYSTEM="1")
    write("config", "[user]\nname = a\nemail = a@example.com\n")
    subprocess.run("git init -q a && cd a && git commit -qm x --allow-empty && git worktree add -q ../b", shell=True, check=True)
    write("settings/git/ignore", "global\nkept\n")
    write("a/.git/info/exclude", "local\n")
    write("b/.gitignore", "!kept\n")
    for name in ("global", "local", "kept", "other"):
        write("b/" + name, "")
    job = ["--working-dir", "b", "true"]
    assert sent(*job).keys() & {"global", "local", "kept", "other"} == {"kept", "other"}
    for words in (["--working-dir", ".", "true"], ["--files", "b", "true"], ["true", "b/global", "b/local", "b/kept"]):
        assert sent(*words).keys() & {"b/global", "b/local", "b/kept"} == {"b/kept"}, words
    assert "local" in sent("--exclude", "!local", *job)
    write("chosen", "other\n")
    write("config", f"[core]\nexcludesFile = {os.path.abspath('chosen')}\n")
    assert sent(*job).keys() & {"global", "other"} == {"global"}
    write("b/.git", "gitdir: /missing\n")
    assert "cannot ask git" in refused(*job)


def cluster_files():
    start()
    run("submit", "true")
    run("backup", "saved")
    run("keygen", "other.key")
    for name in ("ca/authority.crt", "ca/alice.key", "store/storage-id"):
        write(name, "text", 0o600)
    write("checksum", "a" * 64 + "\n", 0o644)
    found = sent("--working-dir", ".", "--exclude", "cache", "true")
    assert "checksum" in found and not {"key", "other.key", "state", "saved", "ca/alice.key", "store"} & found.keys(), found
    assert "state and keys" in refused("--files", "saved", "true")


def paths():
    enter()
    for name in ("r.sh", "app/r.sh"):
        write(name, f"#!/bin/sh\necho {name}\n", 0o755)
    job, whole = ["--working-dir", "app"], os.path.abspath("app/r.sh")
    for words in (["sh", whole], ["sh", "app/r.sh"], ["sh", "./r.sh"], ["app/r.sh"], ["./r.sh"], ["--ranks", "1", "./r.sh"]):
        output, errors = run("submit", *job, *words)
        assert output == "app/r.sh\n" and "warning" not in errors, (words, output, errors)
    for word in (whole, "../project/app/r.sh"):
        run("submit", *job, "test", word, "-ef", "r.sh")
    across = ["run", "--address", os.environ["COVEY_ADDRESS"], "-n", "1"]
    for options in (["app/r.sh=r.sh"], [whole], ["r.sh", *job]):
        refused = subprocess.run([PEERD, *across, "--files", *options, "true"], capture_output=True, text=True, check=False)
        assert refused.returncode != 0 and "would read your r.sh, which differs" in refused.stderr, refused
    assert "only to the other hosts" not in run(*across, "--files", "app", "true")[1]


def neighbours():
    enter()
    write("data/a", "beside\n")
    write("r.sh", '#!/bin/sh\ncat "${0%/*}/data/a"\n')
    write("r.py", f"#!{sys.executable}\nimport sys\nprint(open(sys.path[0] + '/data/a').read(), end='')\n")
    library = next(word for word in Path("/proc/self/maps").read_text().split() if "/libm." in word or "/libm-" in word)
    for script in ("./r.sh", os.path.abspath("r.py")):
        os.chmod(script, 0o755)
        for options in (["--files", "data"], ["--working-dir", ".", "--library", library]):
            assert run("submit", *options, script)[0] == "beside\n"


def editable():
    enter()
    venv = Path("../venv").resolve()
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", venv], check=True)
    write("src/own.py", "")
    write(next(venv.glob("lib/*/site-packages")) / "own.pth", os.path.abspath("src"))
    os.environ.update(VIRTUAL_ENV=str(venv), PATH=f"{venv}/bin:{os.environ['PATH']}")
    check = "import own; print(own.__file__)"
    for words in (["sh", "-c", f"python3 -c '{check}'"], ["env", "python3", "-c", check], ["--env", "PYTHONPATH=other", "python3", "-c", check]):
        assert run("submit", "--working-dir", ".", *words)[0].endswith("/work/src/own.py\n"), words


def script_links():
    enter()
    write("common.sh", 'echo "${0##*/}"\n')
    Path("prod.sh").symlink_to("common.sh")
    for word in ("prod.sh", os.path.abspath("prod.sh"), "../project/prod.sh"):
        output, errors = run("submit", "--working-dir", ".", "sh", word)
        assert output == "prod.sh\n" and "warning" not in errors, (word, output, errors)


def run_variables():
    enter()
    write("values", "A=file\nB=file\n")
    command = ["run", "--address", os.environ["COVEY_ADDRESS"], "-n", "1", "--env", "B=option"]
    job = ["sh", "-c", 'echo "$A,$B"']
    output, errors = run(*command, "--env-file", "values", *job)
    assert output == "file,option\n" and "remote peers" not in errors, (output, errors)
    output, errors = run(*command, *job)
    assert output == ",\n" and "sets B only for the remote peers" in errors, (output, errors)
    output, errors = run(*command, "--env", "_COVEY_TUNE_SENT=1", *job, B="own")
    assert output == ",own\n" and "remote peers" not in errors, (output, errors)


def check_extras(settings):
    names = ["fast", "unused", "docs", "tool"]
    for name in names:
        make_wheel("wheels", name, "one")
    write("pyproject.toml", '[project]\nname = "my-app"\nversion = "1"\nrequires-python = ">=3.9"\n'
          'optional-dependencies = {gpu = ["fast"], big = ["my_app[gpu]"], other = ["unused"]}\n'
          '[dependency-groups]\ndev = ["tool"]\ninner = ["docs"]\nsite = [{include-group = "inner"}]\n' + settings)
    job = ["--pip", "pyproject.toml", "python", "-c", f"import importlib.util as u; print(*filter(u.find_spec, {names}))"]
    assert submit("--extra", "big", "--group", "site", "--no-group", "dev", *job)[0] == "fast docs\n"
    assert submit("--group", "dev", *job)[0] == "tool\n"
    assert all("typo" in refused(option, "typo", *job) for option in ("--extra", "--group"))


def pip_extras():
    need_pip()
    enter()
    os.environ.update(PIP_NO_INDEX="1", PIP_FIND_LINKS=os.path.abspath("wheels"))
    check_extras("")
    project = ["--group", "dev", "--pip", "pyproject.toml", "python", "-V"]
    assert not warnings(*project)
    write("poetry.lock", "")
    assert "poetry.lock would not be used" in refused(*project)
    write("requirements.txt", "")
    assert "pyproject.toml or uv.lock" in refused("--pip", "requirements.txt", "--extra", "gpu", "true")
    write("job.py", '# /// script\n# note = """\n# ///\n# """\n# dependencies = ["tool"]\n# ///\nimport tool\nprint(tool.VALUE)\n')
    assert submit("--pip", "job.py", "job.py")[0] == "one\n"


def uv_extras():
    need("uv")
    os.environ.update(UV_OFFLINE="1", UV_PYTHON=sys.executable, UV_PYTHON_DOWNLOADS="never")
    enter()
    check_extras(f'[tool.uv]\nno-index = true\nfind-links = ["{os.getcwd()}/wheels"]\n')
    subprocess.run(["uv", "lock", "--check"], check=True)


CASES = (arguments, renamed_files, live_files, own_builds, dry_runs, env_files, exclusions, git_settings, cluster_files, paths, neighbours,
         editable, script_links, run_variables, pip_extras, uv_extras)
run_case({each.__name__: each for each in CASES}[sys.argv[1]])
