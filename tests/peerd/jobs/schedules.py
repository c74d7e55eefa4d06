"""Schedules whose jobs overlap or are refused: schedules.py CASE"""

import json
import subprocess
import sys

from harness import PEERD, peerd, run_case, until
from jobs.arrays import job, start_daemon


def overlap():
    """The job of any earlier firing counts, also one from before the schedule was added."""
    start_daemon()
    peerd("schedule", "add", "--name", "nightly", "--cron", "@yearly", "true")
    peerd("submit", "-d", "--id", "nightly-2020", "sleep", "3600")
    peerd("schedule", "run", "nightly")
    peerd("submit", "-d", "--id", "nightly-20200101T0000Z", "sleep", "3600")
    assert "job nightly-20200101T0000Z of this schedule has not ended" in peerd("schedule", "run", "nightly", code=1)


def refused():
    start_daemon()
    peerd("submit", "--id", "own", "true")
    peerd("quota", "set", job("own")["owner"], "--cpus", "1")
    peerd("schedule", "add", "--name", "wide", "--cron", "* * * * *", "--cpus", "2", "true")
    until(lambda: json.loads(peerd("schedule", "list", "--json"))[0]["next"] is None)
    said = subprocess.run([PEERD, "schedule", "list"], capture_output=True, text=True, check=True).stderr
    assert "the schedule wide does not fire: the job does not fit the quota" in said, said
    peerd("quota", "set", job("own")["owner"], "--cpus", "2")
    until(lambda: json.loads(peerd("schedule", "list", "--json"))[0], lambda listed: listed["last_job"] and listed["next"])


run_case({each.__name__: each for each in (overlap, refused)}[sys.argv[1]])
