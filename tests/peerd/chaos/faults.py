"""The faults. They come one at a time, and each repairs what it has broken in the way that the manual gives."""

import contextlib
import os
import shutil
import signal
import time
from pathlib import Path

from chaos.history import Period, now
from chaos.hosts import LEASE_S, eventually

AFTERMATH_S = 3 * LEASE_S  # for which a fault still counts after its repair


class Faults:
    def __init__(self, cluster, random):
        self.cluster, self.random, self.history = cluster, random, cluster.history
        self.admin = cluster.admin

    @contextlib.contextmanager
    def during(self, what):
        period = Period(what)
        self.history.faults.append(period)
        self.history.note(f"FAULT {what}")
        yield
        self.history.note(f"REPAIRED {what}")
        self.cluster.wait_until_whole()
        period.end = now() + AFTERMATH_S

    def cause_one(self):
        kinds = [self.kill, self.reboot, self.pause, self.partition, self.full_disk, self.drain] * 2
        kind = self.random.choice([*kinds, self.lose_majority, self.reinstall, self.reinstall, self.lose_mount, self.power_cut])
        host = self.random.choice(self.cluster.hosts)
        with self.during(f"{kind.__name__} {host.name}"):
            kind(host, [each for each in self.cluster.hosts if each is not host], self.random.choice([1, 3, LEASE_S, 1.6 * LEASE_S]))

    def lose_each_in_turn(self, meanwhile):
        for host in self.random.sample(self.cluster.hosts, len(self.cluster.hosts)):
            with self.during(f"absence {host.name}"):
                host.power_off()
                meanwhile(host)
                host.start()

    def kill(self, host, _, seconds):
        host.daemons[-1].kill()
        time.sleep(seconds)
        host.start()

    def reboot(self, host, _, seconds):
        host.power_off()
        time.sleep(seconds)
        host.start()

    def power_cut(self, host, others, seconds):
        for each in (host, *others):
            each.power_off()
        time.sleep(min(seconds, 3))
        for each in (*others, host):
            each.start()

    def pause(self, host, _, seconds):
        send = host.signal_all if self.random.random() < 0.5 else host.daemons[-1].child.send_signal
        send(signal.SIGSTOP)
        time.sleep(seconds)
        if seconds > LEASE_S:
            has_answered = eventually(lambda: self.admin("members", limit=60).code == 0)
            self.history.expect(has_answered, "hung daemon", f"a login does not pass over {host.name}")
        send(signal.SIGCONT)

    def partition(self, host, others, seconds):
        others = others[: self.random.choice([1, 2, 2])]
        for verb in ("add", "del"):
            host.route(verb, others)
            for each in others:
                each.route(verb, [host])
            time.sleep(seconds if verb == "add" else 0)

    def full_disk(self, host, _, seconds):
        filler = host.disk / "filler"
        space = os.statvfs(host.disk)
        # Shrinking the file system fills it without using the memory.
        used = (space.f_blocks - space.f_bfree) * space.f_frsize
        self.resize(host, used + (8 << 20))
        with contextlib.suppress(OSError), filler.open("wb", buffering=0) as file:
            while file.write(bytes(1 << 16)):
                pass
        time.sleep(seconds)
        filler.unlink(missing_ok=True)
        self.resize(host, 1 << 30)

    @staticmethod
    def resize(host, size):
        os.spawnlp(os.P_WAIT, "mount", "mount", "-o", f"remount,size={size}", str(host.disk))

    def drain(self, host, *_):
        if self.admin("drain", "--timeout", "25", host.name, limit=120).code != 0:
            host.daemons[-1].stop()
        elif not self.history.expect(host.launch("up"), "early drain", f"{host.name} cannot start after its drain has returned"):
            host.daemons[-2].child.wait()
        if not host.is_up():
            host.start()

    def lose_majority(self, host, others, _):
        for each in others:
            each.power_off()

        def says_so():
            result = self.cluster.state(host)
            return result.code != 0 or "majority" in result.err

        self.history.expect(eventually(says_so), "untrue status", "`state` does not say that there is no majority")
        for each in others:
            each.start()

    def lose_mount(self, host, _, seconds):
        """The daemon sees an empty folder in place of the shared storage."""
        host.power_off()
        host.start(wrapper=["unshare", "-m", "sh", "-c", 'mount -t tmpfs none "$0" && exec "$@"', str(self.cluster.storage)])
        time.sleep(max(seconds, LEASE_S))
        host.power_off()
        host.start()

    def reinstall(self, host, others, _):
        host.power_off()
        host.wipe()
        if host is not self.cluster.hosts[0]:
            return self.join_anew(host)
        host.state.mkdir(0o700)
        shutil.copytree(self.cluster.keys, host.state / "cluster")
        if not self.history.expect(not host.launch("up"), "second store", "the first machine starts without its records"):
            host.power_off()
            host.wipe()
            host.state.mkdir(0o700)
            shutil.copytree(self.cluster.keys, host.state / "cluster")
        return host.start("--join", others[0].address)

    def join_anew(self, host):
        self.admin.insist("remove", host.name)
        assert host.launch("join", self.admin.insist("invite", "--json", "--machines", "1").lines()[0]["invitation"])

    def back_up(self):
        self.admin.insist("backup", f"backup-{now():.0f}")

    def restore(self, removed):
        """The storage has survived. `removed`: the names of people."""
        first, *others = self.cluster.hosts
        for each in self.cluster.hosts:
            each.power_off()
            each.wipe()
        shutil.copytree(max(Path().glob("backup-*"), key=os.path.getmtime), first.state)
        shutil.copytree(self.cluster.keys, first.state / "cluster")
        first.start("--recover", "--removed", ",".join(removed))
        for each in others:
            self.join_anew(each)
        self.admin.insist("confirm", "--all")

    def restart_in_turn(self):
        """As in an upgrade to a build with the same protocol number."""
        for host in self.random.sample(self.cluster.hosts, 3):
            with self.during(f"upgrade {host.name}"):
                host.daemons[-1].stop()
                host.start()
