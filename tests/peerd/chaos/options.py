"""The options of the commands that start programs, read from their help, and how they are drawn in pairs."""

import itertools
import re
import subprocess

COMMANDS = ("submit", "run", "schedule add", "deploy")

LOGIN = "the people use logins; tests/peerd/access has keys and certificates"
INSTALLS = "it installs software, which takes longer than a fault; see tests/peerd/bundles"
EXCUSED = {
    **dict.fromkeys(["--help", "--dry-run"], "it starts nothing"),
    **dict.fromkeys(["--key-file", "--certificate", "--private-key", "--authority", "--cluster"], LOGIN),
    **dict.fromkeys(["--image", "--use-entrypoint", "--conda", "--pip", "--extra", "--group", "--no-group", "--rebuild"], INSTALLS),
    "--env-file": "the command turns it into --env; see tests/peerd/bundles",
    "--after-each": "it needs an earlier array with the same tasks; see tests/peerd/jobs/tasks.py",
    "--library": "the programs load no library",
    "--host-dir": "the hosts share no folder; see tests/peerd/jobs/rules.py",
    "--all-starts": "the model wants the output of one run, or a failure",
    "--replace": "the model judges a job by its first options; see tests/peerd/jobs/rules.py",
    "--max-failures": "the model lets every task run; see tests/peerd/jobs/rules.py",
    "--tty": "it needs a terminal, and otherwise takes the path of --interactive",
    "--attach": "it is the socket protocol of the Python package; see tests/python/test_cluster.py",
    "--ready-limit run": "a busy machine would exceed any value that is worth drawing",
    **dict.fromkeys(["--tls-cert", "--tls-key", "--model", "--pass-token", "--trusted-proxy"], "only the relay reads it; see tests/peerd/relay"),
    "--unset": "each build unsets all, and is judged by its own options; see tests/peerd/apps/model.py",
    "--tcp": "it excludes most other options; see tests/peerd/apps",
    "--token-secret": "it takes the path of --secret COVEY_HTTP_TOKEN, under another name",
    "--peers deploy": "the app is no covey program",
}
# These are given to every command that has them, or by operations of their own.
ALWAYS = {"--id", "--address", "--name", "--cron", "--listen", "--on", "--allow-unauthenticated", "--detach", "--resume"}


class Table:
    """`excludes` and `needs` have the constraints that the help states, and some that the commands check later."""

    def __init__(self, peerd, command, drawn):
        text = subprocess.run([peerd, *command.split(), "--help"], capture_output=True, text=True, check=True).stdout
        entries = re.findall(r"^  (?:-\w,)?(--[\w-]+)(.*(?:\n {6,}\S.*)*)", text, re.MULTILINE)
        self.command = command
        self.all = {name for name, _ in entries}
        self.excludes = {name: self._listed(about, "not with") for name, about in entries}
        self.needs = {name: self._listed(about, "needs") - ALWAYS for name, about in entries}
        if command == "run":
            self.excludes["--ranks"] |= {"--peers", "--isolate"}
        self.needs |= {"--parallel": {"--array"}, "--public": {"--secret"}, "--keep-prefix": {"--prefix"}, "--exclude": {"--working-dir"}}
        is_excused = {name for name in self.all if name in EXCUSED or f"{name} {command}" in EXCUSED}
        self.unknown = sorted(self.all - is_excused - ALWAYS - set(drawn))
        self.options = sorted(self.all & set(drawn) - is_excused - ALWAYS)
        self.pairs = [pair for pair in itertools.combinations(self.options, 2) if self.is_allowed(self.completed(pair))]

    @staticmethod
    def _listed(about, title):
        found = re.search(rf"\[{title}: ([^]]*)\]", " ".join(about.split()))
        return set(found[1].split(", ")) if found else set()

    def completed(self, names):
        names = set(names)
        if "--each-line" in names and "--parallel" in names:
            return self.completed(names - {"--parallel"}) | {"--parallel"}
        return names.union(*(self.completed(self.needs[each]) for each in names))

    def is_allowed(self, names):
        return not any(self.excludes[each] & names for each in names)

    def draw(self, random):
        """Returns the options of a few pairs that go together."""
        names: set[str] = set()
        for pair in random.choices(self.pairs, k=random.randint(1, 5)):
            if self.is_allowed(more := self.completed(names | set(pair))):
                names = more
        return names

    def pairs_in(self, names):
        return {f"{self.command} {a} {b}" for a, b in self.pairs if a in names and b in names}
