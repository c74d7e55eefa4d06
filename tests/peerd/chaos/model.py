"""Judges the runs that the witness has seen, and the states that peerd reports, by what was asked for."""

import errno
import itertools
import math
import re

from chaos.plans import FAILURE, LINES, SENT

ENDED = ("succeeded", "failed", "stopped")
START_S = 10  # that a process which peerd has started may need to reach the witness


def may_lack_open_files(plan):
    """A periodic commit of a :shared mount leaves out the new files that are still being written. A joint one of several hosts does not."""
    hosts = [{run.host for run in plan.runs if run.unit == rank} for rank in ("0", "1")]
    return plan.values.get("--volume", "").endswith(":shared") and ("--ranks" not in plan.values or bool(hosts[0] & hosts[1]))


def check_surroundings(history, plan, secrets):
    """`secrets` has all values that the owner has ever given."""
    values = plan.values
    for run in (each for each in plan.runs if each.found and each.host != "laptop"):
        found, variables = run.found, run.found["variables"]
        name = f"{plan.key}[{run.unit}] on {run.host} at {run.begin:.2f}"

        def expect(holds, kind, what, name=name):
            history.expect(holds, kind, f"{name}: {what}")

        gpus = [each for each in variables.get("CUDA_VISIBLE_DEVICES", "").split(",") if each]
        expect("--gpus" not in values or gpus, "options", "it has no GPU")
        expect(not found["taken_gpus"], "shared GPU", f"another process holds {found['taken_gpus']}")
        expect(values.get("--where", f"name={run.host}") == f"name={run.host}", "options", "the wrong host")
        expect(variables.get("WORDS") == values.get("--env", "=").split("=", 1)[1] or "--env" not in values, "options", "a wrong variable")
        secret = variables.get("SECRET")
        expect(secret in secrets if values.get("--secret") == "SECRET" else secret is None, "secrets", f"its secret is {secret}")
        wanted = {"sent.txt": "--files" in values, "kept.txt": "--working-dir" in values}
        wanted["left.out"] = "--working-dir" in values and "--exclude" not in values
        expect(found["files"] == {path: SENT[path] if wanted[path] else None for path in SENT}, "options", f"files {found['files']}")
        expect(found["has_folder"] == ("--volume" in values), "missing volume", f"no folder {plan.folder()}")
        expect(found["rows"] >= found["progress"] or (not found["rows"] and may_lack_open_files(plan)), "torn volume", f"progress {found['progress']} with {found['rows']} rows")
        if "--each-line" in values:
            expect(found["arguments"] == [LINES[run.unit]], "options", f"its line is {found['arguments']}")
        if "--ranks" in values:
            expect(variables.get("WORLD_SIZE") == "2", "options", "a wrong number of ranks")
        if "--interactive" in values and run.code is not None:
            expect(found["input"] == plan.input, "input", f"it has read {found['input']!r}")


def has_succeeded(job, before=math.inf):
    return all(any(run.unit == unit and run.code == 0 and run.end <= before for run in job.runs) for unit in job.units)


def check_starts(history, job):
    is_calm = not history.had_fault(job.begin, max((run.end for run in job.runs), default=job.begin))
    for unit in job.units:
        runs = [run for run in job.runs if run.unit == unit]
        allowed = (1 + job.max_restarts + job.requeues) * (1 + job.reruns)
        history.expect(len(runs) <= allowed, "too many starts", f"{job.key}[{unit}] has started {len(runs)} times")
        if is_calm:
            failures = sum(run.code == FAILURE for run in runs)
            history.expect(failures <= (1 + job.max_restarts) * (1 + job.reruns), "too many starts", f"{job.key} has failed {failures} times")
    periods = [*job.ended_periods, *([(job.seen_ended[1], math.inf)] if job.seen_ended else [])]
    for run in job.runs:
        is_late = any(begin + START_S < run.begin < end for begin, end in periods)
        history.expect(not is_late, "ended job runs", f"{job.key} has started at {run.begin:.2f}, after it had ended")
        is_held = job.held_period[0] < run.begin < job.held_period[1]
        history.expect(not is_held, "restored job runs", f"{job.key} has started at {run.begin:.2f}, before anybody released it")
        if "--after" in job.names and job.earlier.command == "submit":
            history.expect(has_succeeded(job.earlier, run.begin), "options", f"{job.key} has started before {job.earlier.key} succeeded")
        if "--parallel" in job.names and is_calm:
            at_once = sum(each.begin <= run.begin < each.end and each.code is not None for each in job.runs)
            history.expect(at_once <= job.values["--parallel"], "options", f"{at_once} tasks of {job.key} have run at once")


def may_lack_output(history, job, err):
    """Says whether a command may fail because it cannot print the output of one clean run."""
    has_restarted = len(job.runs) > len(job.units)
    return ("earlier start" in err and has_restarted) or ("is incomplete" in err and history.had_fault(job.begin))


def check_turns(history, jobs):
    """Without faults, the writers of an attached volume are on one host, and an exclusive one is alone."""
    runs = [(job, run) for job in jobs if job.folder() for run in job.runs if run.code is not None]
    for (job, run), (other, its) in itertools.permutations(runs, 2):
        if job is other or job.volume != other.volume or not run.begin < its.begin < run.end or history.had_fault(min(job.begin, other.begin)):
            continue
        mounts = job.values["--volume"] + other.values["--volume"]
        may_spread = ":shared" in mounts or bool({"--ranks", "--peers", "--max-peers"} & (job.names | other.names))
        is_right = ":exclusive" not in mounts and (may_spread or run.host == its.host)
        history.expect(is_right, "two writers", f"{job.key} on {run.host} has run beside {other.key} on {its.host}, with {mounts}")


def check_output(history, job, out, err):
    """Takes the output of a command that has returned 0 for a job that has succeeded."""
    texts = dict.fromkeys(job.units, "")
    for line in re.findall(r".*\n|.+", out):
        prefix = re.match(r"\[(\d+)\] ", line)
        unit = prefix[1] if prefix else "0"
        texts[unit] = texts.get(unit, "") + line[prefix.end() if prefix else 0 :]
    for unit, text in texts.items():
        history.expect(text == job.text(unit), "lost log", f"{job.key}[{unit}] has {len(text)} of {len(job.text(unit))} characters: {err}")


def check_child(history, job, records):
    child = job.child
    for run in (each for each in job.runs if each.submitted):
        code, out, err = (run.submitted[each] for each in ("code", "out", "err"))
        if code != 0:
            has_cause = child.may_be_stopped or may_lack_output(history, child, err) or history.had_fault(job.begin, run.end)
            history.expect(has_cause, "failed without cause", f"{job.key} cannot run {child.key}: {code} {err}")
            continue
        history.expect(has_succeeded(child, run.end), "untrue status", f"{job.key} was told that {child.key} has succeeded")
        check_output(history, child, out, err)
        parent = records.get(child.name, {}).get("parent")
        history.expect(parent == job.name or history.had_fault(job.begin, what="restore"), "lost job", f"{child.key} has the parent {parent}")


def cause_of_failure(history, job, record):
    """Returns what justifies the job's failure, or None."""
    reason, code = record["reason"], record["exit_code"]
    if sum(run.code == FAILURE for run in job.runs) > job.max_restarts:
        return "its program"
    if "--peers" in job.names and "without listening as a covey peer" in reason:
        return "its workers, which its program cannot start"
    if job.values.get("--time-limit") == 3:
        return "its time limit"
    if "--after" in job.names and job.earlier.name in reason:
        return "its dependency"
    if job.command == "run" or "--interactive" in job.names:
        return "its client" if job.may_be_stopped or history.had_fault(job.begin) else None
    if "--requeues" in job.names and history.had_fault(job.begin) and (code == 137 or job.is_array):
        return "its lost hosts"
    if history.had_fault(job.begin) and any(words in reason for words in ("is from a backup", "that daemon is lost", "cannot commit")):
        return "a secret or files that a fault has taken"
    if job.values.get("--volume", "").endswith(":shared") and "another host has changed" in reason and history.had_fault(0):
        return "a lost writer of its folder, which has committed after all"
    lacked_space = any(run.code == errno.ENOSPC for run in job.runs) or any(word in reason for word in ("space", "disk", "room"))
    if history.had_fault(job.begin, what="full_disk") and lacked_space:
        return "a full disk"
    return None


def check_end(history, job, record):
    state = record["state"]
    text = f"{job.key} is {state}: {record['reason']}"
    if state == "succeeded":
        history.expect(has_succeeded(job) and record["exit_code"] == 0, "untrue status", text)
    elif state == "stopped":
        history.expect(job.may_be_stopped or job.command == "run" or "--interactive" in job.names, "untrue status", text)
    else:
        history.expect(cause_of_failure(history, job, record), "failed without cause", text)


def observe(history, job, record, result):
    """Takes one answer of `ps`. The job's owner has run no other command meanwhile."""
    state = record.get("state") if record else None
    if job.seen_ended and record:
        history.expect(state == job.seen_ended[0], "ended job runs", f"{job.key} was {job.seen_ended[0]}, and is {state}")
    elif state in ENDED:
        job.seen_ended = (state, result.end)
        check_end(history, job, record)
