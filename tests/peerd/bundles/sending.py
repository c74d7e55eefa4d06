"""What a command says about the things that it sends: sending.py CASE"""

import json
import os
import sqlite3
import subprocess
import sys
from pathlib import Path

from bundles.environments import make_wheel, need, need_pip, refused, start, submit, write
from bundles.projects import compile_c, run
from harness import PEERD, peerd, run_case

SCHEDULE = ["schedule", "add", "--name", "later", "--cron", "0 0 29 2 *"]
CHECKS = [[*each, "--dry-run"] for each in (["submit"], ["submit", "--array", "1-2"], SCHEDULE, ["deploy", "--name", "web", "--listen", "0"])]


def enter():
    """The daemon's folder has none of the project's relative paths."""
    start()
    for name in ("VIRTUAL_ENV", "CONDA_PREFIX", "PYTHONPATH"):
        os.environ.pop(name, None)
    write("own/project/.git/HEAD", "")
    os.chdir("own/project")


def sent(*arguments):
    listed = json.loads(run("submit", "--dry-run", "--json", *arguments)[0])["sent"]
    return {each["name"]: (each["kind"], each["bytes"]) for each in listed}


def notices():
    enter()
    write(".gitignore", ".env\nkeys/\n")
    for name in (".env", "keys/a", "plain", "../beside"):
        write(name, "text\n")
    Path("alias").symlink_to(".env")
    for command in [*CHECKS, ["submit"], ["run", "--address", os.environ["COVEY_ADDRESS"], "--ranks", "1"]]:
        errors = run(*command, "true", "--exclude=.env", "plain", "../beside")[1]
        assert "name: ../beside (its copy's path may replace the argument), .env, plain;" in errors, (command, errors)
        assert "what git ignores: .env;" in errors, (command, errors)
    for options in (["--no-libraries"], ["--working-dir", ".", "--exclude", "alias"]):
        for word, pattern in ((".env", ".env"), (os.path.abspath(".env"), "/.env"), ("../project/keys/a", "/keys/"), ("keys/a", "keys/a")):
            assert f"what git ignores: {word};" in run(*CHECKS[0], *options, "true", word)[1]
            assert word in sent(*options, "true", word) and word not in sent(*options, "--exclude", pattern, "true", word)
    assert "../beside" in sent("--working-dir", ".", "--exclude", "beside", "true", "../beside")
    assert "what git ignores: alias;" in run(*CHECKS[0], "true", "alias")[1]
    assert "warning" not in run("submit", "--exclude", ".env", "test", "!", "-e", ".env")[1]
    assert "warning" not in run("submit", "--exclude", "!.env", "test", "-e", ".env")[1]
    assert "does not apply to --files" in refused("--files", "keys", "--exclude", "a", "true")


def live_files():
    enter()
    ways = (["true", "app.db"], ["--files", "app.db", "true"], ["--working-dir", ".", "true"])
    database = sqlite3.connect("app.db", isolation_level=None)
    database.executescript("pragma journal_mode=wal; create table t(i)")
    for way in ways:
        errors = run(*CHECKS[0], *way)[1]
        assert "a process has app.db" in errors and "has changes in app.db-wal" in errors, errors
    database.executescript("pragma journal_mode=persist; insert into t values(1)")
    database.close()
    with Path("app.db").open("rb"):
        assert all("warning" not in run(*CHECKS[0], *way)[1] for way in ways)


def changes():
    enter()
    for name in ("../scores", "zebra"):
        write(name, "old\n")
    for options in ([], ["--working-dir", "."], ["--output", "."], ["--ranks", "1"]):
        assert "the changed copy of ../scores" in run("submit", *options, "sh", "-c", 'echo new > "$0"', "../scores")[1]
        assert "discarded" not in run("submit", *options, "cat", "../scores")[1]
    assert "with ../scores.new;" in run("submit", "sh", "-c", 'echo > "$0.new"', "../scores")[1]
    job = ["submit", "--working-dir", "."]
    assert "with zebra, a," in run(*job, "sh", "-c", "touch -r zebra a b c d e f; echo >> zebra; touch -r a zebra")[1]
    errors = run(*job, "--array", "1-6", "--parallel", "1", "sh", "-c", "[ {task} != 6 ] || echo >> zebra")[1]
    assert errors.count("discarded, with zebra;") == 1, errors
    for name, way in (("plain", []), ("ranks", ["--ranks", "1"]), ("array", ["--array", "1-2"])):
        run(*job, "--detach", "--id", name, *way, "sh", "-c", "echo >> zebra")
        assert "discarded, with zebra;" in run("wait", name)[1], name
        assert [each["kind"] for each in json.loads(run("wait", "--json", name)[0])["losses"]] == ["discarded_files"], name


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
    expected = {"data": ("folder", 0), "data/a": ("file", 3), "link": ("link", 0), "job.sh": ("script", 2), "WORD": ("variable", 7)}
    found = sent(*job)
    assert expected.items() <= found.items() and "link/a" not in found, found
    for command in CHECKS:
        output = run(*command, *job)[0]
        assert all(f"  {name}\n" in output for name in expected) and "private" not in output, output
    write("lines", "a\n\n \t\n")
    output, errors = run(*CHECKS[0], "--each-line", "lines", "true")
    assert "--each-line" in output and "line 3 of --each-line has only spaces" in errors, errors


def env_files():
    enter()
    forms = {"a b  # why": "a b", "a#b=\\$c$1$": "a#b=$c$1$", " # none": "", "'${X} \\n\n#'": "${X} \\n\n#", r'"\"\n\$\d" # why': '"\n$\\d',
             "${V0}/${OWN}": "a b/mine", '"${COVEY_UNSET:-d e}"': "d e", "$OWN.x/$V0-y": "mine.x/a b-y", '"$OWN"': "mine",
             "'$OWN'": "$OWN", "${COVEY_UNSET:-$OWN/x}": "mine/x"}
    text = "\ufeff# note\n\nOWN\nA=1\nB=1\n" + "".join(f"export V{i} ={form}\n" for i, form in enumerate(forms))
    Path("one").write_bytes(text.replace("\n", "\r\n").encode())
    write("two", "A=2")
    expected = {f"V{i}={value}" for i, value in enumerate(forms.values())} | {"OWN=mine", "A=2", "B=3"}
    for command in (["submit"], ["run", "-n", "1"]):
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
    write(".gitignore", "data\nmodules\ndist\n")
    for name in ("data/a", "data/b.key", "c.key", "modules/x/dist/i.js", "dist/old"):
        write(name, "")
    job = ["--working-dir", ".", "--exclude", "*.key"]
    assert "which sends data/b.key;" in warnings(*job, "--files", "data", "true")
    assert "data/b.key" in sent(*job, "--files", "data", "true")
    assert "in/a" in warnings(*job, "--exclude", "/data/a", "--files", "data=in", "true")
    assert not warnings(*job, "--files", "c.key", "true")
    job += ["--exclude", "!modules"]
    assert "add --exclude '!/modules/**'" in warnings(*job, "true")
    job += ["--exclude", "!/modules/**", "true"]
    assert not warnings(*job) and {"modules/x/dist/i.js", "dist"} & sent(*job).keys() == {"modules/x/dist/i.js"}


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
    assert "ignore: global, local;" in warnings(*job) and {"global", "local"} <= sent(*job).keys()
    assert "ignore: b/global, b/local;" in warnings("--working-dir", ".", "true")
    assert "ignores: b/global, b/local;" in warnings("true", "b/global", "b/local", "b/kept")
    assert not warnings("--exclude", "global", "--exclude", "!local", *job)
    write("chosen", "other\n")
    write("config", f"[core]\nexcludesFile = {os.path.abspath('chosen')}\n")
    assert "ignore: local, other;" in warnings(*job)


def paths():
    enter()
    for name in ("r.sh", "app/r.sh"):
        write(name, f"#!/bin/sh\necho {name}\n", 0o755)
    job, whole = ["--working-dir", "app"], os.path.abspath("app/r.sh")
    for words in (["cat", whole], ["true", "--in=" + whole], ["sh", "-c", f"cat {whole};"], ["--env", "A=/bin:" + whole, "true"],
                  ["cat", "app/r.sh"], ["cat", "../app/r.sh"]):
        assert "app/r.sh (write r.sh)" in warnings(*job, *words), words
    assert "(write .)" in warnings(*job, "ls", os.path.abspath("app"))
    assert "(write app/r.sh)" in warnings("--files", "app", "cat", whole)
    for words in (["sh", whole], ["sh", "app/r.sh"], ["sh", "./r.sh"], ["app/r.sh"], ["--ranks", "1", "./r.sh"]):
        output, errors = run("submit", *job, *words)
        assert "app/r.sh" in output and "warning" not in errors, (words, output, errors)
    output, errors = run("submit", *job, "./r.sh")
    assert output == "r.sh\n" and "for that one, write app/r.sh" in errors, errors
    across = ["run", "--address", os.environ["COVEY_ADDRESS"], "-n", "1"]
    for options, warns in ((["app/r.sh=r.sh"], True), ([whole], True), (["r.sh", *job], True), (["app"], False)):
        assert ("only to the other hosts" in run(*across, "--files", *options, "true")[1]) == warns, options


def task_files():
    enter()
    write("in/1.txt", "")
    write("lines", "in/1.txt\r\n\r\nother\r\n")
    for words in (["--each-line", "lines", "cat"], ["--each-line", "lines", "true", "--in={line}"], ["--array", "1-2", "cat", "in/{task}.txt"]):
        assert "need their own in/1.txt, which" in warnings(*words), words
        assert "in/1.txt" in warnings("--working-dir", ".", "--exclude", "in", *words)
        assert not warnings("--files", "in", *words)


def neighbours():
    enter()
    write("data/a", "beside\n")
    write("r.sh", '#!/bin/sh\ncat "${0%/*}/data/a"\n')
    write("r.py", f"#!{sys.executable}\nimport sys\nprint(open(sys.path[0] + '/data/a').read(), end='')\n")
    library = next(word for word in Path("/proc/self/maps").read_text().split() if "/libm." in word or "/libm-" in word)
    for script in ("./r.sh", os.path.abspath("r.py")):
        os.chmod(script, 0o755)
        for options in (["--files", "data", "--files", Path(script).name], ["--working-dir", ".", "--library", library]):
            output, errors = run("submit", *options, script)[:2]
            assert output == "beside\n" and "runs apart" not in errors
        assert "add --files " + Path(script).name in run(*CHECKS[0], "--files", "data", script)[1]
    for options in (["--files", "data=."], ["--files", "data"]):
        assert "r.sh" not in sent(*options, "./r.sh")


def omissions():
    enter()
    write("data/1/a", "")
    for words in (["true", "data"], ["true", "--in=./data/"], ["--array", "1-2", "true", "data/{task}"]):
        assert "are not sent: data/" in warnings(*words), words
    for options in (["--files", "data/1/a"], ["--working-dir", "."], ["--output", "data"]):
        assert "not sent" not in warnings(*options, "true", "data"), options
    assert not warnings("true", os.path.abspath("data"))
    assert "--env UNSET copies nothing" in warnings("--env", "UNSET", "true")
    write("defaults", "UNSET=1\n")
    assert not warnings("--env", "UNSET", "--env-file", "defaults", "--env", "PATH", "true")
    check_left_out()


def check_left_out():
    need("git")
    write(".gitignore", "__pycache__\n*.csv\n")
    for name in ("seeds/a.csv", *(f"app/{each}/__pycache__/m.pyc" for each in range(9))):
        write(name, "1")
    job = [*CHECKS[0], "--working-dir", "."]
    errors = run(*job, "true")[1]
    assert "leaves out seeds/a.csv, " in errors and "git tracks" not in errors, errors
    os.remove(".git/HEAD")
    for words in (["init", "-q"], ["add", "-f", "seeds"]):
        subprocess.run(["git", *words], check=True)
    assert "git tracks: seeds/a.csv;" in run(*job, "true")[1]
    for option in ("--files", "--exclude"):
        assert "git tracks" not in run(*job, option, "seeds", "true")[1], option


def editable():
    enter()
    venv = Path("../venv").resolve()
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", venv], check=True)
    write("src/own.py", "")
    write(next(venv.glob("lib/*/site-packages")) / "own.pth", os.path.abspath("src"))
    os.environ.update(VIRTUAL_ENV=str(venv), PATH=f"{venv}/bin:{os.environ['PATH']}")
    for words in (["sh", "-c", "python3"], ["env", "python3"], ["--env", "PATH", "python3"]):
        assert "'PYTHONPATH=src'" in warnings("--working-dir", ".", *words), words
        assert not warnings("--working-dir", ".", "--env", "PYTHONPATH=./src/", *words)
    assert "'PYTHONPATH=src:other'" in warnings("--working-dir", ".", "--env", "PYTHONPATH=other", "python3")
    write("r.sh", "python3 -m own\n")
    write("plain.sh", "# no python\nls\n")
    os.environ["PYTHONPATH"] = "src"
    for words in (["bash", "r.sh"], ["timeout", "9", "python3"], ["--env", "PATH", "python3"]):
        assert "your PYTHONPATH" in warnings(*words), words
    for words in (["bash", "plain.sh"], ["--env", "PYTHONPATH", "bash", "r.sh"], ["sh", "-c", "PYTHONPATH=src python3"]):
        assert not warnings("--files", "src", *words), words


def replacements():
    enter()
    write("notes", "")
    write("page", "")
    files = ["--working-dir", ".", "--exclude", "./notes"]
    options = [*files, "--env", "A=private", "--cpus", "1", "--overlap", "queue", "--output", "out"]
    for _ in range(2):
        assert "drops" not in run(*SCHEDULE, *options, "true")[1]
    server = [sys.executable, "-m", "http.server", "-b", "127.0.0.1", "{port}"]
    assert "sends notes, which the previous" in run(*SCHEDULE, "--dry-run", *files[:2], *server)[1]
    assert "kept back" not in run(*SCHEDULE, "--dry-run", *files[:3], "n*", *server)[1]
    errors = run(*SCHEDULE, "true")[1]
    assert "drops --overlap, --cpus, --files or --working-dir, --env A, --output out;" in errors, errors


def lone_scripts():
    enter()
    write("r.sh", '#!/bin/sh\ncd "${0%/*}"\nmkdir -p out\necho once >> out/result\ncat out/result\n')
    write("quiet.sh", "#!/bin/sh\n")
    for name in ("r.sh", "quiet.sh"):
        os.chmod(name, 0o755)
    for shell in ([], [], ["sh"]):
        output, errors = run("submit", *shell, "./r.sh")
        assert output == "once\n" and "discarded, with out/result (beside the program" in errors, (output, errors)
        assert "warning" not in run("submit", *shell, "./quiet.sh")[1]


def indirect_inputs():
    enter()
    write("data/a.csv", "1")
    write("b.csv", "2")
    for words in (["--env", "A=data/a.csv", "true"], ["--env", "IN_DIR=data", "true"], ["true", "data/*.csv"], ["true", "--in=data/**/a.*"]):
        assert "variables or patterns name are not sent" in warnings(*words), words
        for options in (["--files", "data/a.csv"], ["--working-dir", "."], ["--output", "data"]):
            assert not warnings(*options, *words), (options, words)
    assert not warnings("--env", "MODE=data", "--env", "PYTHONPATH=.", "true", "*", ".*", "-name", "*.csv", "*.none")
    for word, missing in (("data:b.csv", "data"), ("b.csv:data/*", "data/*"), ("--in=b.csv,data/a.csv", "b.csv, data/a.csv")):
        assert f"are not sent: {missing};" in warnings("true", word), word
        assert not warnings("--files", "data", "--files", "b.csv", "true", word), word
    assert not warnings("--files", "b.csv", "true", "-cp", ".:b.csv")
    assert not warnings("true", "data,test", "data:app", "b.csv:data/a.csv", "/dev/fd/1", "/dev/stdin")
    for word in ("<(:)", "--log=>(:)"):
        done = subprocess.run(["bash", "-c", f'"$@" true {word}', "-", PEERD, *CHECKS[0]], capture_output=True, text=True, check=True)
        assert "your shell's descriptors" in done.stderr, done
    for output in ("data", "data/a.csv"):
        job = ["--output", output, "true", "data/a.csv"]
        assert "starts without your data/a.csv" in run(*CHECKS[0], *job)[1]
        assert "starts without" not in run(*CHECKS[0], "--files", "data", *job)[1]


def script_links():
    enter()
    write("common.sh", 'echo "${0##*/}"\n')
    Path("prod.sh").symlink_to("common.sh")
    for word in ("prod.sh", os.path.abspath("prod.sh"), "../project/prod.sh"):
        output, errors = run("submit", "--working-dir", ".", "sh", word)
        assert output == "prod.sh\n" and "warning" not in errors, (word, output, errors)
    Path("../outer.sh").symlink_to("project/common.sh")
    assert "runs as its target, common.sh" in warnings("--working-dir", ".", "sh", "../outer.sh")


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
    for shell in (["bash", "-lc"], ["env", "bash", "-o", "pipefail", "--login", "-c"]):
        assert "a login shell" in warnings(*project[:4], *shell, "python")
    assert not warnings(*project[:4], "bash", "-c", "ls", "-l") and not warnings("bash", "-lc", "true")
    write("r.sh", f"{sys.executable} -V\n")
    for words in (["timeout", "9", sys.executable], ["sh", "r.sh"]):
        assert "does not use the packages" in warnings(*project[:4], *words), words
    assert not warnings(*project[:4], "timeout", "9", "python")
    assert "your PYTHONPATH" in run(*CHECKS[0], *project, PYTHONPATH=".")[1]
    assert "warning" not in run(*CHECKS[0], *project, PYTHONPATH="/usr")[1]
    write("poetry.lock", "")
    assert "poetry.lock is not used" in warnings(*project)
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


CASES = (notices, live_files, changes, own_builds, dry_runs, env_files, exclusions, git_settings, paths, task_files,
         neighbours, omissions, editable, replacements, lone_scripts, indirect_inputs, script_links, run_variables,
         pip_extras, uv_extras)
run_case({each.__name__: each for each in CASES}[sys.argv[1]])
