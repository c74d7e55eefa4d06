"""What one person does. Each person has one thread and one random sequence, and runs one command at a time."""

import http.client
import json
import math
import shutil
import time
from pathlib import Path

from chaos import model
from chaos.clients import Clients
from chaos.history import Register, now
from chaos.hosts import CPUS, NAMES, UNREAD, eventually
from chaos.plans import Build, Job


class Workload:
    def __init__(self, run, person, random, port):
        self.run, self.peerd, self.random, self.port = run, person, random, port
        self.cluster, self.history = run.cluster, run.history
        self.owner = person.name
        self.count = 0
        self.jobs: list[Job] = []
        self.schedules: dict[str, tuple[Job, Register]] = {}
        self.builds: dict[str, Build] = {}
        self.secrets = [f"first secret of {self.owner}"]
        self.token = f"token-of-{self.owner}-" + "x" * 24
        self.files = Register()
        self.app = Register()
        self.gateways = random.sample(self.cluster.hosts, random.choice([1, 2, 3]))
        self.rows: list[tuple[str, float]] = []  # that the app has acknowledged
        self.clients = Clients(person, self.history)
        person.insist("secret", "set", "SECRET", stdin=self.secrets[0])
        person.insist("secret", "set", "COVEY_HTTP_TOKEN", stdin=self.token)

    def step(self):
        operations = [self.submit] * 6 + [self.look] * 2 + [self.stop, self.rerun, self.set_secret, self.put_files, self.get_files]
        operations += [self.deploy, self.deploy, self.request, self.request, self.schedule, self.pry]
        operations += [self.attach, self.attach, self.inspect_volume, self.submit_parent, self.start_client, self.start_client]
        self.random.choice(operations)()
        time.sleep(self.random.random())

    def address(self):
        return self.random.choice([[], *(["--address", host.address] for host in self.cluster.hosts)])

    def draw(self, command):
        table = self.run.tables[command]
        names = table.draw(self.random)
        if not any(each.is_acknowledged for each in self.jobs):
            names -= {"--after", "--after-any"}
        self.run.pairs |= table.pairs_in(names)
        return self.next_name(), names

    def next_name(self):
        self.count += 1
        return f"{self.owner[0] if self.owner != 'admin' else 'x'}{self.count}"

    def plan_job(self, command):
        name, names = self.draw(command)
        earlier = self.random.choice([each for each in self.jobs if each.is_acknowledged] or [None])
        job = self.run.witness.plans[f"{self.owner}-{name}"] = Job(self.owner, name, names, command, self.random, earlier)
        return job

    def program(self, plan):
        return [self.run.program, self.run.witness.port, plan.key]

    # ---- Jobs

    def submit(self):
        job = self.plan_job("submit")
        self.jobs.append(job)
        words = ["submit", "--id", job.name, *self.address(), *job.words()]
        if job.input is not None:
            job.may_be_stopped = True  # its command may be killed before all input has arrived
            self.peerd(*words, *self.program(job), stdin=job.input, limit=10)
            return
        piped = UNREAD if self.random.random() < 0.1 else None
        for _ in range(self.random.choice([1, 1, 2])):  # the second finds the job
            result = self.peerd(*words, "-d", *self.program(job), stdin=piped)
            job.is_acknowledged |= result.code == 0
            self.history.expect(not piped or result.code != 0, "input", f"{job.key} drops its input in silence")

    def plan_plain_job(self, values):
        job = Job(self.owner, self.next_name(), set(), "submit", self.random, None)
        job.names, job.values, job.is_endless, job.failures = set(values), values, False, 0
        self.run.witness.plans[job.key] = job
        self.jobs.append(job)
        return job

    def submit_parent(self):
        """It waits for its child, which may have to pass a job that cannot start beside the parent."""
        place = {"--where": f"name={self.random.choice(NAMES)}"}
        parents = sum(bool(each.child) and not each.seen_ended for each in self.jobs)
        if parents >= 2:  # enough of them would leave their children no CPU or quota
            self.look()
            return
        child = self.plan_plain_job({"--cpus": 1} | place)
        submitted = [self.plan_plain_job({"--cpus": 1 - parents} | place)]
        submitted[0].child = child
        if self.random.random() < 0.3:
            submitted.append(self.plan_plain_job({"--cpus": CPUS} | place))
        for job in submitted:
            job.is_acknowledged = self.peerd("submit", "-d", "--id", job.name, *self.address(), *job.words(), *self.program(job)).code == 0

    def start_client(self):
        self.clients.start(self.random.getrandbits(32), ["--address", self.random.choice(self.cluster.hosts).address])

    def attach(self):
        job = self.plan_job("run")
        table = self.run.tables["run"]
        host = self.random.choice(self.cluster.hosts)
        queued = ["--id", job.name] * ("--id" in table.all)
        self.jobs += [job] * bool(queued)
        job.may_be_stopped = True
        if "--ranks" in job.names:
            result = self.peerd("run", *queued, "--address", host.address, *job.words(), *self.program(job), limit=12)
            self.history.expect(result.code != 0 or model.has_succeeded(job), "untrue status", f"{job.key} has returned 0")
        else:
            job.units = []  # its program does not talk to the witness
            job.values["--peers"] = 3
            result = self.peerd("run", *queued, "--address", host.address, *job.words(), self.run.hello, limit=12)
            greetings = result.out.count("hello from")
            is_whole = result.code != 0 or greetings == 3 or self.history.had_fault(job.begin)
            self.history.expect(is_whole, "lost result", f"{job.key} has printed {greetings} greetings")
        self.history.expect("not allowed" not in result.err, "refused", f"{self.owner} cannot attach a job: {result.err}")

    def records(self):
        result = self.peerd("ps", "--all", "--json", *self.address(), is_quiet=True)
        if result.code != 0 or "cannot list" in result.err:
            return None
        records = {each["job"]: each for each in result.json()}
        for job in self.jobs:
            model.observe(self.history, job, records.get(job.name), result)
        if self.owner != "admin":
            foreign = [name for name, each in records.items() if each["owner"] != self.owner]
            self.history.expect(not foreign, "privacy", f"{self.owner} sees the jobs {foreign}")
        return records

    def look(self):
        self.records()

    def stop(self, job=None):
        job = job or self.random.choice([each for each in self.jobs if not each.seen_ended] or [None])
        if job:
            job.may_be_stopped = True
            self.peerd("stop", job.name, *self.address())

    def rerun(self, job=None):
        ended = [each for each in self.jobs if each.is_acknowledged and each.seen_ended and each.seen_ended[0] != "succeeded"]
        job = job or self.random.choice(ended or [None])
        if job:
            job.may_run_again()
            resumes = job.reruns % 2 == 0
            words = ["submit", "--id", job.name, "--resume", "-d", *job.words(), *self.program(job)] if resumes else ["rerun", "-d", job.name]
            if self.peerd(*words).code != 0:
                self.jobs.remove(job)  # it may still take effect, at any time

    def schedule(self):
        present = [name for name, (_, exists) in self.schedules.items() if True in exists.possible(now())]
        if present and self.random.random() < 0.7:
            name = self.random.choice(present)
            if self.random.random() < 0.6:
                self.peerd("schedule", "run", "--detach", name, *self.address())
            else:
                self.schedules[name][1].write(False, lambda: self.peerd("schedule", "remove", name, *self.address()))
            return
        job = self.plan_job("schedule add")
        self.schedules[job.name] = (job, exists := Register(False))
        exists.write(True, lambda: self.peerd("schedule", "add", "--name", job.name, "--cron", "* * * * *", *job.words(), *self.program(job)))

    # ---- Secrets and volumes

    def set_secret(self):
        self.secrets.append(f"secret {len(self.secrets)} of {self.owner}")
        self.peerd("secret", "set", "SECRET", *self.address(), stdin=self.secrets[-1])

    def put_files(self):
        value = f"{self.owner} at {now()}"
        folder = Path(f"upload-{self.owner}")
        folder.mkdir(exist_ok=True)
        for name in "ab":
            (folder / name).write_text(value * 2000)
        self.files.write(value * 2000, lambda: self.peerd("volume", "put", "files", folder, *self.address()))

    def fetch(self, volume):
        """Returns the volume's files, or None."""
        target = Path(f"download-{self.owner}")
        shutil.rmtree(target, ignore_errors=True)
        if self.peerd("volume", "get", volume, "/", target, *self.address()).code != 0:
            return None
        return {str(path.relative_to(target)): path.read_text() for path in target.rglob("*") if path.is_file()}

    def get_files(self):
        begin = now()
        files = self.fetch("files")
        if files is not None:
            is_right = files.get("a") == files.get("b") and files.get("a") in self.files.possible(begin)
            self.history.expect(is_right, "lost upload", f"{self.owner} gets {[(name, text[:30]) for name, text in files.items()]}")
        return files

    def inspect_volume(self, job=None):
        job = job or self.random.choice([each for each in self.jobs if each.folder() and each.runs and not each.seen_ended] or [None])
        files = job and self.fetch(job.volume)
        for name in (name for name in files or () if name.endswith(".progress")):
            rows = len(files.get(name.replace(".progress", ".rows"), ""))
            is_whole = rows >= int(files[name] or math.inf) or (rows == 0 and model.may_lack_open_files(job))
            self.history.expect(is_whole, "torn volume", f"{job.key} has progress {files[name]} and {rows} rows")
        return files

    def pry(self):
        other = self.random.choice([each for each in self.run.workloads if each.owner not in (self.owner, "admin")])
        if self.owner == "admin":
            return
        attempts = [["volume", "get", f"{other.owner}~files", "a", "-"], ["submit", "--secret", f"{other.owner}~SECRET", "env"]]
        attempts += [[verb, f"{other.owner}~{job.name}"] for job in other.jobs[:1] for verb in ("logs", "stop")]
        words = self.random.choice(attempts)
        begin = now()
        result = self.peerd(*words, limit=10)
        self.history.expect(result.code != 0 and other.owner not in result.out, "privacy", f"{self.owner} may run {words} at {begin:.2f}")

    # ---- Apps

    def deploy(self, is_last=False):
        name, names = self.draw("deploy")
        build = Build(self.owner, name, set() if is_last else names, not is_last, self.random, "web")
        self.builds[build.key] = self.run.witness.plans[build.key] = build
        words = ["--name", "web", "--listen", f"0.0.0.0:{self.port}", "--on", ",".join(host.name for host in self.gateways), *build.words()]
        words += ["--unset", "all"] + ["--allow-unauthenticated"] * ("--secret" not in build.names)
        command = self.peerd.insist if is_last else self.peerd
        result = self.app.write(build.key, lambda: command("deploy", *words, *self.program(build)))
        self.history.expect(result.code != 0 or not build.fault, "broken build", f"{build.key} {build.fault}, and is deployed")
        if not build.folder():
            self.rows.clear()

    def ask(self, host, row=None, has_token=True, limit=10):
        """Returns the status and the app's answer. The request suits every build."""
        connection = http.client.HTTPConnection(host.ip, self.port, timeout=limit)
        headers = {"Host": "app.test"} | ({"Authorization": f"Bearer {self.token}"} if has_token else {})
        try:
            connection.request("POST" if row else "GET", "/site/page", row, headers)
            response = connection.getresponse()
            status, answer = response.status, json.loads(response.read()) if response.status == 200 else None
        except (OSError, http.client.HTTPException, ValueError):
            status, answer = None, None
        finally:
            connection.close()
        self.history.note(f"{self.owner} asks {host.name} {row or ''}: {status} {answer}")
        return status, answer

    def request(self):
        begin = now()
        row = f"row-{begin:.2f}"
        has_token = self.random.random() < 0.8
        _, answer = self.ask(self.random.choice(self.gateways), row, has_token)
        if not answer or not self.history.expect(answer["build"] in self.builds, "privacy", f"{self.owner}'s port has {answer}"):
            return
        build = self.builds[answer["build"]]
        self.history.expect(has_token or "--secret" not in build.names, "privacy", f"{build.key} has answered without its token")
        # A gateway that was cut off may still have an earlier build.
        if not self.history.had_fault(min(each["begin"] for each in self.app.writes[-2:])):
            self.history.expect(build.key in self.app.possible(begin), "old build", f"{build.key} still answers")
        possible = [self.builds[key] for key in self.app.possible(begin) if key]
        if all(each.folder() for each in [build, *possible]):
            lost = [each for each, at in self.rows if each not in answer["rows"] and not self.history.had_fault(at)]
            self.history.expect(not lost, "lost rows", f"{build.key} lacks {lost}")
            self.rows = [*((each, at) for each, at in self.rows if each not in lost), (row, begin)]

    # ---- After a restore, and at the end

    def note_restore(self, backup_begin, restore_begin):
        for each in (self.app, *(exists for _, exists in self.schedules.values())):
            each.forget_since(backup_begin)
        self.rows.clear()
        for job in self.jobs:
            job.is_acknowledged &= job.begin < backup_begin
            if not job.seen_ended or job.seen_ended[1] > backup_begin:
                job.may_run_again()
                job.held_period = (restore_begin, math.inf)

    def release(self):
        records = eventually(self.records) or {}
        for job in self.jobs:
            job.held_period = (job.held_period[0], now())
            if records.get(job.name, {}).get("state") == "suspended":
                job.may_be_stopped |= job.command == "run" or job.input is not None
                if job.may_be_stopped:
                    self.jobs = [each for each in self.jobs if each is not job]
                    for waiting in [each for each in self.jobs if each.earlier is job and each.names & {"--after", "--after-any"}]:
                        self.stop(waiting)
                else:
                    self.peerd.insist("rerun", "-d", job.name)

    def stop_endless_jobs(self):
        """They, and the jobs that wait behind them, may keep an app's replicas from starting."""
        records = eventually(lambda: [found] if (found := self.records()) is not None else None) or [{}]
        for job in self.jobs:
            if job.is_endless and job.name in records[0] and not job.seen_ended and job.command == "submit":
                self.stop(job)

    def finish_services(self):
        begin = now()
        listed = {each["name"] for each in self.peerd.insist("schedule", "list", "--json").json()}
        for name, (_, exists) in self.schedules.items():
            self.history.expect((name in listed) in exists.possible(begin), "untrue status", f"the schedule {name} is listed: {name in listed}")
            if name in listed:
                self.peerd.insist("schedule", "remove", name)
        possible = self.app.possible(begin)
        has_app = "web" in {each["name"] for each in self.peerd.insist("app", "list", "--json").json()}
        self.history.expect(has_app or None in possible, "lost app", f"{self.owner} has no app")
        # A daemon with a new state directory is no gateway until the next deployment.
        keeps_gateways = not any(self.history.had_fault(0, what=what) for what in ("reinstall", "restore"))
        if has_app and keeps_gateways and not any(key is None or self.builds[key].fault for key in self.app.possible(begin)[-1:]):
            for host in self.gateways:
                is_served = eventually(lambda host=host: (self.ask(host)[1] or {}).get("build") in possible)
                self.history.expect(is_served, "lost app", f"{host.name} serves none of {possible}")
        if has_app:
            self.peerd.insist("app", "remove", "web")
        if None not in self.files.possible(begin):
            self.history.expect(eventually(self.get_files), "lost upload", f"{self.owner} has no volume")

    def finish_jobs(self):
        records: dict[str, dict] = {}

        def have_ended():
            clients = self.clients.unfinished()  # a quota may hold them until the endless jobs are stopped
            found = self.records()
            records.clear()
            records.update(found or {})
            waiting = [name for name, each in records.items() if each.get("state") in ("queued", "running") and each["owner"] == self.owner]
            for job in self.jobs:
                if job.is_endless and job.name in waiting and job.command == "submit":
                    self.stop(job)
            return found is not None and not waiting and not clients

        if not eventually(have_ended):
            left = {name: (each.get("state"), each.get("reason")) for name, each in records.items() if each.get("state") not in model.ENDED}
            self.history.expect(False, "unsettled", f"the jobs of {self.owner}: {left} {self.clients.unfinished()}")
        for job in self.jobs:
            self.history.expect(job.name in records or not job.is_acknowledged, "lost job", f"{job.key} is not listed")
            if job.seen_ended and job.seen_ended[0] == "succeeded" and job.units and job.name in records:
                self.check_results(job)
            if job.child:
                model.check_child(self.history, job, records)

    def check_results(self, job):
        if job.folder():
            files = self.inspect_volume(job) or {}
            missing = [unit for unit in job.units if files.get(f"{job.key}-{unit}.done") != job.key]
            self.history.expect(not missing, "lost result", f"the volume of {job.key} lacks {missing}")
        if "--output" in job.names:
            kept = set((self.fetch(f"{'tasks' if job.is_array else 'output'}-{job.name}") or {}).values())
            missing = [unit for unit in job.units if f"{job.key} {unit}" not in kept]
            self.history.expect(not missing, "lost output", f"{job.key} has not kept {missing}")
        self.peerd.insist("logs", "--tail", "0", job.name)
        log = self.peerd("logs", job.name)
        if log.code == 0:
            model.check_output(self.history, job, log.out, log.err)
        else:
            self.history.expect(model.may_lack_output(self.history, job, log.err), "lost log", f"{job.key}: {log.err}")

    def check_runs(self):
        plans = [*self.jobs, *(job for job, _ in self.schedules.values()), *self.builds.values()]
        for plan in plans:
            model.check_surroundings(self.history, plan, self.secrets)
        for job in self.jobs:
            model.check_starts(self.history, job)
        model.check_turns(self.history, self.jobs)

        def left():
            return [(plan.key, run.host) for plan in plans for run in plan.runs if run.end == math.inf]

        eventually(lambda: not left())
        self.history.expect(not left(), "process left", f"{left()} still run")
        shutil.rmtree(f"download-{self.owner}", ignore_errors=True)
