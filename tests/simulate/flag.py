"""usage: flag.py BIN. Tests --covey-simulate on the tutorial and on traps.cpp."""

import json
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

BIN = Path(sys.argv.pop(1)).resolve()
PROGRESS = re.compile(r"^covey: (seeds: |seed \d+ fails; reducing its faults).*\n", re.MULTILINE)  # only a slow run prints it


def run(*command, shell=False):
    done = subprocess.run(
        command[0] if shell else command, shell=shell, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    )
    return done.returncode, PROGRESS.sub("", done.stdout)


class Flag(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)

    def expect(self, code, text, *command, shell=False):
        got, output = run(*command, shell=shell)
        self.assertRegex(output, text)
        self.assertEqual(got, code, output)
        return output

    def trap(self, code, text, *arguments, settings="seeds=5"):
        return self.expect(code, text, BIN / "simulate_traps", f"--covey-simulate={settings}", *arguments)

    def test_the_tutorial_is_caught_replayed_and_fixed(self):
        self.expect(0, "8000 left", BIN / "docs_payroll")
        arguments = ["--covey-simulate=peers=3", "an argument's text"]
        report = self.expect(1, r"1 fault causes it:\n  after [\d.]+ ms: .*peer-\d.* pay\(", BIN / "docs_payroll", *arguments)
        self.assertRegex(report, r"Its last output:\n  the company has 7\d00 left")
        replay = report.splitlines()[-1]
        first = self.expect(1, r"the company has 7\d00 left\ncovey: seed \d+ fails: the job returns 1", replay, shell=True)
        trace = self.folder / "trace.json"
        traced = self.expect(1, "fingerprint", replay.replace("seed=", f"trace={trace},seed="), shell=True)
        self.assertEqual(traced, first)
        slices = [each["name"] for each in json.loads(trace.read_text()) if each["ph"] == "X"]
        self.assertTrue(any(name.startswith("pay(") for name in slices), slices)
        self.assertIn(slices[0], report)  # the fault
        self.expect(0, "20 seeds passed on 4 peers", BIN / "docs_payroll_fixed", "--covey-simulate=20")

    def test_the_replay_in_the_manual_is_current(self):
        page = (Path(__file__).parents[2] / "docs/tutorials/simulation.md").read_text()
        self.assertIn(self.expect(1, "fails", BIN / "docs_payroll", "--covey-simulate").replace(str(BIN / "docs_"), "build/"), page)

    def test_a_seed_alone_replays_its_drawn_faults(self):
        self.expect(0, r"(?s)covey: after .*seed 2 passes", BIN / "docs_payroll_fixed", "--covey-simulate=seed=2")

    def test_a_stale_replay_warns(self):
        self.trap(0, "not all of these faults have happened", "none", settings="seed=1,faults=kill:9@0")

    def test_what_is_not_reproducible(self):
        for mode in "random", "clock":
            self.trap(1, "not reproducible: two runs of seed 1 differ", mode)
        self.trap(0, "5 seeds passed", "random", settings="seeds=5,checks_reproducibility=0")
        self.trap(0, "warning: two runs of seed 0 send different data", "data", settings="seeds=5,delays=1")

    def test_what_cannot_be_simulated(self):
        causes = {"command": "run commands", "run": "block in peer::run", "peer": "construct another peer"}
        for mode, cause in causes.items():
            self.trap(2, "cannot be simulated: a simulated peer cannot " + cause, mode)
        self.trap(2, "main function that blocks", "function")
        for mode in ("thread", "pool"):  # which of two reports comes depends on how fast the thread is
            code, output = run(BIN / "simulate_traps", "--covey-simulate=time_limit=1min", mode)
            self.assertNotEqual(code, 0)
            self.assertRegex(output, "thread.*use covey::blocking")

    def test_each_run_has_its_own_globals_and_storage(self):
        self.trap(0, "5 seeds passed", "global")
        self.trap(0, "5 seeds passed", "file")
        self.trap(0, "5 seeds passed", "storage", self.folder / "blobs")
        self.trap(0, "5 seeds passed", "storage", "s3://bucket/prefix")
        self.assertEqual(list(self.folder.iterdir()), [])

    def test_the_end_of_the_process(self):
        self.trap(1, r"peer-0 crashes with signal 6.*\n1 fault causes it:\n  after .*(\n.*)*the peer is gone", "abort", settings="")
        self.trap(1, "without any fault: peer-0 exits the process, with code 0", "exit")
        self.trap(1, "peer-0 computes or blocks for more than 1 s of real time", "spin", settings="max_blocking=1s")
        self.trap(1, "the main peer kills itself", "kill_main")
        self.trap(0, "5 seeds passed", "kill")
        self.trap(0, r"peer-\d kills itself\nthe peer is gone", "kill", settings="seed=1,faults=none")

    def test_a_crash_has_a_trace(self):
        trace = self.folder / "trace.json"
        self.trap(1, "crashes", "abort", settings=f"trace={trace}")
        self.assertIn("peer-0 still runs the main coroutine", trace.read_text())

    def test_the_end_of_a_test_process_names_the_seed(self):
        self.expect(1, "the process ends in a simulation(.*\n)+  COVEY_SIMULATE=seed=0", BIN / "simulate_traps", "in_test", "exit")
        self.expect(-6, "COVEY_SIMULATE=seed=[1-9]", BIN / "simulate_traps", "in_test", "abort")

    def test_the_flag_keeps_its_place(self):
        self.expect(
            1, r"simulate_traps exit --covey-simulate=seed=0,faults=none x\n", BIN / "simulate_traps", "exit", "--covey-simulate", "x"
        )
        self.expect(0, "no fault has happened", BIN / "simulate_traps", "--covey-simulate", "seeds=3")

    def test_settings(self):
        self.trap(0, "lost_hosts=N", "none", settings="help")
        self.trap(2, 'unknown setting "sedes"', "none", settings="sedes=3")
        self.trap(2, "peers must be from 1 to 64", "none", settings="peers=0")
        self.trap(2, "invalid fault", "none", settings="seed=1,faults=kill")
        self.trap(0, "with 0 faults", "none", settings="seeds=2,kills=0")

    @unittest.skipUnless((BIN / "hello").exists(), "the examples are not built")
    def test_a_program_without_the_simulator(self):
        self.expect(2, "link the program with the CMake target covey::sim", BIN / "hello", "--covey-simulate")

    @unittest.skipUnless((BIN / "simulated_hello").exists(), "the examples are not built")
    def test_a_job_that_sends_its_process_id_passes_when_the_ids_get_longer(self):
        from_one = "unshare --map-root-user --pid --fork --kill-child"
        if run(f"{from_one} true", shell=True)[0] != 0:
            self.skipTest("PID namespaces are not allowed here")
        self.expect(0, "20 seeds passed", *from_one.split(), BIN / "simulated_hello", "--covey-simulate=delays=1,seeds=20")


unittest.main()
