"""A study resumes only when asked, and what it does with earlier trials then."""

import os
import shutil
from pathlib import Path

import pytest
from covey import tune
from support import LIMIT_S, run, script, started, until, write
from test_tune import TUNE, command, grid, pytestmark  # noqa: F401


def test_an_existing_study_is_refused_and_left_unchanged():
    write("t.sh", "echo loss=1 mae=2")
    command("sh", "t.sh")
    before = Path("s.db").read_bytes()
    assert "--resume" in command("sh", "t.sh", code=1).stderr
    assert "--accept-changes" in command("--resume", "sh", "t.sh", "more", code=1).stderr
    for flags in (["--minimize=mae"], ["--minimize=loss", "--combine=mean"], ["--minimize=loss", "--result=best"]):
        assert 'has values of "loss", but' in run(TUNE, "--study=s.db", "--resume", "--accept-changes", *flags, "sh", "t.sh", code=1).stderr
    write("t.sh", "echo loss=3 mae=4")
    assert "--accept-changes" in command("--resume", "sh", "t.sh", code=1).stderr
    assert Path("s.db").read_bytes() == before
    for consent in ("--accept-changes", "--quiet"):
        assert "loss 1\n" in command("--resume", consent, "sh", "t.sh").stdout
    assert "mae 1\n" in run(TUNE, "--study=s.db", "--resume", "--same-metrics", "--trials=1", "--minimize=mae", "sh", "t.sh").stdout


def test_only_a_restart_of_the_same_job_resumes_by_itself():
    for job, instance, token, code in (("a", 1, 1, 0), ("a", 1, 1, 1), ("b", 1, 2, 1), ("a", 2, 2, 1), ("a", 1, 2, 0)):
        command("echo", "loss=1", code=code, COVEY_JOB_ID=job, COVEY_JOB_INSTANCE=str(instance), COVEY_JOB_TOKEN=str(token))


@pytest.mark.parametrize("function", ["fit", "lambda x: x + 1"])
def test_a_function_needs_consent_for_other_code_but_not_for_comments_or_options(function):
    text = f"""
        from covey import tune

        def fit(x):
            return x + 1

        print(len(tune.run({function}, dict(x=tune.uniform(0, 1)), study="s.db", quiet=True, trials=1).trials))
    """
    script(text, COVEY_JOB_ID="a", COVEY_JOB_TOKEN="1")
    assert "already exists" in script(text, code=1).stderr
    assert script(text, COVEY_JOB_ID="a", COVEY_JOB_TOKEN="2").stdout == "1\n"
    text = text.replace("trials=1", "trials=2, resume=True").replace("  return", "  # a comment\n            return")
    assert script(text).stdout == "2\n"
    assert "accept_changes" in script(text.replace("x + 1", "x - 1"), code=1).stderr


def test_another_value_of_a_choice_needs_consent_and_lets_its_failed_trial_run_again():
    def search(*values):
        return [each.state for each in grid(lambda x: x + 1, *values, study="s.db", resume=True).trials]

    assert search(1, "2") == ["complete", "failed"]
    assert search(1, 2) == ["complete", "complete"]
    with pytest.raises(tune.StudyError, match="another value for the choice x=1"):
        search("1", 2)


def interrupt(*words):
    with started(TUNE, "--quiet", "--study=s.db", "--sample=grid", "--minimize=loss", *words) as running:
        until(lambda: any("step 2" in each.read_text() for each in Path("s.db.trials").glob("*/*.history")))
        running.terminate()
        running.wait(LIMIT_S)


def test_an_interrupted_trial_starts_over_in_a_new_folder_after_a_change():
    words = "--step=epoch", "--checkpoints=m{step}", "sh", "t.sh"
    write("t.sh", f"for i in 1 2; do echo old > m$i; echo epoch $i loss 0.$i; done; exec sleep {LIMIT_S}")
    interrupt(*words)
    first = Path("s.db.trials/trial-0").resolve()
    write("t.sh", "test -e m1 || echo new > m1; echo epoch 1 loss 5")
    assert "loss 5\n" in command("--resume", *words).stdout
    assert (Path("s.db.trials/best").read_text(), (first / "m1").read_text()) == ("new\n", "old\n")
    assert tune.load("s.db").best.reports == [(1, 5)]


@pytest.mark.parametrize(
    ("flags", "second", "result"),
    [
        ("--step=epoch --checkpoints=m-{step}", "true", 3),
        ("--step=epoch --checkpoints=m --result=best", "echo epoch 3 loss 5 | tee m", 5),
        ("--step=epoch --checkpoints=m --result=best", "echo epoch 3 loss 5", 3),
        ("--result=best", "echo loss 5", 3),
        ("--result=last", "echo loss 5", 5),
    ],
)
def test_an_interrupted_trial_continues_in_its_folder(flags, second, result):
    first = "for i in 1 2; do touch m m-$i; echo epoch $i loss $((5 - i)); done"
    write("t.sh", f"if [ -e m ]; then {second}; else {first}; exec sleep {LIMIT_S}; fi")
    interrupt(*flags.split(), "sh", "t.sh")
    assert command("--resume", *flags.split(), "sh", "t.sh").stdout.startswith(f"best: trial 0, loss {result}\n")


def test_a_restarted_trial_combines_all_its_values():
    text = "for i in 1 3; do test -e $i && continue; touch $i; echo loss $i; mkdir {origin}/once && exit 1; done; true"
    assert "loss 2\n" in command("--combine=mean", "--retry-failed=1", "sh", "-c", text).stdout


@pytest.mark.parametrize("failure", ["exit 1", "echo loss nan"])
def test_a_later_run_does_not_continue_what_has_failed(failure):
    write("t.sh", f"test -e state && exit 9; touch state; if [ -e fixed ]; then echo loss 1; else {failure}; fi")
    command("sh", "t.sh", code=1)
    write("fixed", "")
    assert "loss 1\n" in command("--resume", "sh", "t.sh").stdout


def test_a_raised_timeout_runs_late_trials_again():
    words = "--resume", "--param=x=choice:2,1", "sh", "-c", "test -e {origin}/slow && sleep 600; echo loss={x}"
    command("--trials=1", *words)
    write("slow", "")
    command("--timeout=2s", *words)
    os.remove("slow")
    assert "loss 2\n" in command("--timeout=2s", *words).stdout
    assert "loss 1\n" in command("--timeout=10min", *words).stdout


@pytest.mark.parametrize(("source", "target"), [("a/s.db", "a/forest.db"), ("a/s.db", "s.db"), ("a", "b")])
def test_a_study_that_was_moved_finds_its_checkpoint(source, target):
    os.mkdir("a")
    grid(lambda x: Path("model").write_text("forest"), 1, study="a/s.db", checkpoints="model")
    shutil.move(source, target)
    assert Path(tune.load(target if target.endswith(".db") else "b/s.db").checkpoint).read_text() == "forest"
