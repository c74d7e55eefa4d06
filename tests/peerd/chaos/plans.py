"""What a person asks for: the words of each option, and what its program must then find."""

import math
from pathlib import Path

from chaos.history import now
from chaos.hosts import NAMES
from harness import PEERD

FAILURE = 7
ENDLESS_S = 100_000
SENT = {"sent.txt": "a file", "kept.txt": "of the project", "left.out": "excluded"}


def make_files():
    Path("project").mkdir()
    for name, text in SENT.items():
        Path(name if name == "sent.txt" else f"project/{name}").write_text(text)
    Path("lines").write_text("first line\n\nthird 'line'\n")


# Each gives an option's value, or None for a flag.
PLACEMENT = {
    "--cpus": lambda r, p: 1,
    "--gpus": lambda r, p: 1,
    "--memory-mib": lambda r, p: 256,
    "--resource": lambda r, p: "slot=1",
    "--where": lambda r, p: "name=" + r.choice(NAMES),
    "--stop-grace": lambda r, p: r.choice([0, 2]),
    "--env": lambda r, p: f"WORDS={p.key} $x 'y'",
    "--secret": lambda r, p: "SECRET",
    "--volume": lambda r, p: f"{p.volume}={r.choice(['data', 'data', 'deep/data', '~/data'])}{r.choice(p.mount_options())}",
    "--commit-every": lambda r, p: r.choice(["0", "1s"]),
    "--files": lambda r, p: "sent.txt",
    "--working-dir": lambda r, p: "project",
    "--exclude": lambda r, p: "*.out",
    "--no-libraries": lambda r, p: None,
    "--json": lambda r, p: None,
}
JOB = PLACEMENT | {
    "--after": lambda r, p: p.earlier.name,
    "--after-any": lambda r, p: p.earlier.name,
    "--peers": lambda r, p: 2,
    "--max-peers": lambda r, p: 3,
    "--max-restarts": lambda r, p: r.randint(0, 2),
    "--requeues": lambda r, p: r.randint(0, 1),
    "--ranks": lambda r, p: 2,
    "--ranks-per-host": lambda r, p: 2 if "--where" in p.names else r.choice([1, 2]),
    "--array": lambda r, p: r.choice(["1-3", "2,5", "1-7:2"]),
    "--each-line": lambda r, p: "lines",
    "--parallel": lambda r, p: r.randint(1, 2),
    "--priority": lambda r, p: r.randint(-1, 2),
    "--time-limit": lambda r, p: r.choice([3, 600]),
    "--output": lambda r, p: "result",
    "--helpers": lambda r, p: None,
    "--interactive": lambda r, p: None,
    "--threads": lambda r, p: 1,
    "--isolate": lambda r, p: None,
    "--zone": lambda r, p: "UTC",
    "--missed": lambda r, p: r.choice(["once", "skip"]),
    "--overlap": lambda r, p: r.choice(["skip", "queue", "allow"]),
}
APP = PLACEMENT | {
    "--secret": lambda r, p: "COVEY_HTTP_TOKEN",
    "--public": lambda r, p: "/open",
    "--host": lambda r, p: "app.test",
    "--prefix": lambda r, p: "/site",
    "--keep-prefix": lambda r, p: None,
    "--cors-origin": lambda r, p: "http://site.test",
    "--request-timeout": lambda r, p: 60,
    "--access-log": lambda r, p: None,
    "--disposable-files": lambda r, p: None,
    "--min": lambda r, p: 1,
    "--max": lambda r, p: 2,
    "--concurrency": lambda r, p: 2,
    "--max-requests": lambda r, p: 2,
    "--health": lambda r, p: "/",
    "--health-timeout": lambda r, p: 20,
    "--drain-timeout": lambda r, p: 2,
    "--route-by": lambda r, p: r.choice(["path", "client", "header:Session"]),
    "--idle": lambda r, p: r.choice([0, 3]),
    "--ready-limit": lambda r, p: 30,
}
TASKS = {"1-3": ["1", "2", "3"], "2,5": ["2", "5"], "1-7:2": ["1", "3", "5", "7"], "lines": ["1", "3"]}
LINES = {"1": "first line", "3": "third 'line'"}


class Plan:
    def __init__(self, owner, name, names):
        self.owner, self.name, self.names = owner, name, names
        self.key = f"{owner}-{name}"
        self.volume = f"v-{name}"
        self.values = {}
        self.runs = []
        self.begin = now()

    def draw_values(self, table, random):
        self.values = {name: table[name](random, self) for name in sorted(self.names)}

    def words(self):
        return [str(word) for name, value in self.values.items() for word in (name, value) if word is not None]

    def folder(self):
        return self.values["--volume"].split("=")[1].split(":")[0] if "--volume" in self.values else None

    def orders(self, run):
        is_placed = run.host != "laptop"
        return {"folder": self.folder() if is_placed else None, "reads": list(SENT), "holds_gpus": is_placed and "--gpus" in self.names}


class Job(Plan):
    """Also the jobs of a schedule, which share their plan."""

    def __init__(self, owner, name, names, command, random, earlier):
        super().__init__(owner, name, names)
        self.command, self.earlier = command, earlier
        if command == "submit" and random.random() < 0.6:
            self.volume = "v-common"
        self.draw_values(JOB, random)
        self.seconds = random.choice([0, 0.5, 2, 6])
        self.failures = random.choice([0, 0, 0, 1, 2])  # of its first unit
        self.is_endless = command != "schedule add" and self.values.get("--time-limit") != 600 and random.random() < 0.15
        self.is_array = bool({"--array", "--each-line"} & names)
        self.units = TASKS[self.values.get("--array") or "lines"] if self.is_array else ["0", "1"] if "--ranks" in names else ["0"]
        self.max_restarts = self.values.get("--max-restarts", 0)
        self.requeues = 0 if "--interactive" in names else self.values.get("--requeues", 100)
        self.input = f"input of {self.key}" if "--interactive" in names else None
        self.lines = random.choice([0, 3, 300])  # that follow its result
        self.child = None  # the job that it submits and waits for
        self.is_acknowledged = False
        self.may_be_stopped = False
        self.reruns = 0
        self.seen_ended = None  # the state that a command has shown, and when
        self.ended_periods: list[tuple[float, float]] = []
        self.held_period = (math.inf, math.inf)

    def mount_options(self):
        return ["", "", ":shared", ":exclusive"]

    def text(self, unit):
        """Returns what a start prints before it succeeds."""
        lines = (f" {number}\tof {self.key} {unit} \u00e9\u4e16 " * (number % 23) + "\n" for number in range(self.lines))
        return f"result of {self.key} {unit}\n" + "".join(lines)

    def orders(self, run):
        failed = sum(each.code == FAILURE for each in self.runs)
        code = FAILURE if run.unit == self.units[0] and failed < self.failures else 0
        seconds = ENDLESS_S if self.is_endless else self.seconds / (3 if self.is_array else 1)
        own = {"seconds": seconds, "code": code, "reads_input": self.input is not None, "prints": self.text(run.unit)}
        own["submits"] = self.child and [[PEERD, "submit", "--id", self.child.name, *self.child.words()], self.child.key]
        return super().orders(run) | own | {"has_output": "--output" in self.names and run.host != "laptop"}

    def may_run_again(self):
        if self.seen_ended:
            self.ended_periods.append((self.seen_ended[1], now()))
        self.seen_ended = None
        self.reruns += 1


class Build(Plan):
    def __init__(self, owner, name, names, may_fail, random, app):
        super().__init__(owner, name, names)
        self.volume = f"v-{app}"
        self.draw_values(APP, random)
        self.fault = random.choice([None, None, None, "exits", "crashes"]) if may_fail else None

    def mount_options(self):
        return [""] if "--max" in self.names else ["", "", ":shared"]  # replicas append to one file

    def orders(self, run):
        return super().orders(run) | {"fault": self.fault, "reads_input": False}
