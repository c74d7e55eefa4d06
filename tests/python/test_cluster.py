"""One script on daemons, each of which counts as a host on loopback."""

import json
import os
import sys
import zipfile

import cloudpickle
import covey
from lazy_pytest import pytest
from support import OWN_LIBRARIES, PEERD, TOP, daemons, run, script, started, until, write

pytestmark = pytest.mark.unsanitized

SCRIPT = """
    import os, sys, time, covey

    def where(_):
        time.sleep(0.01)
        return os.getppid()  # one for each host

    with covey.Executor({}) as executor:
        print(len(set(executor.map(where, range(200)))), executor.submit(lambda: sys.prefix).result())
"""


@pytest.fixture
def gpus():
    """The variables of each daemon."""
    return {"a": {}, "b": {}}


@pytest.fixture
def address(gpus, monkeypatch, tmp_path):
    with daemons(gpus, monkeypatch, tmp_path) as first:
        yield first


def test_peerd_run(address):
    assert script(SCRIPT.format(""), PEERD, "run", "--address", address, "-n", "3").stdout == f"2 {sys.prefix}\n"


def test_peerd_submit(address):
    assert f"2 {sys.prefix}\n" in script(SCRIPT.format(""), PEERD, "submit", "--address", address, "-n", "3").stdout
    two_local = SCRIPT.format("2").replace("getppid", "getpid")
    assert f"2 {sys.prefix}\n" in script(two_local, PEERD, "submit", "--address", address).stdout


def test_a_job_uses_the_cpus_of_its_hosts(address):
    text = """
        import os, time, covey
        def meet(number):
            open(f"{FOLDER}/{number}.here", "w").close()
            while sum(name.endswith(".here") for name in os.listdir(FOLDER)) < 4:
                time.sleep(0.01)
        FOLDER = {folder!r}
        print(covey.remote(time_limit=60)(meet).map(range(4)))
    """.replace("{folder!r}", repr(os.getcwd()))
    assert script(text, PEERD, "run", "--address", address, "-n", "3", "--threads", "2").stdout == "[None, None, None, None]\n"


def test_an_interrupted_method_is_reported_after_the_loss_of_its_host(address):
    done = script(
        """
        import os, signal, covey
        class Actor:
            def lose_host(self, marker):
                if not os.path.exists(marker):
                    open(marker, "w").close()
                    os.kill(int(open(f"/proc/{os.getppid()}/stat").read().rpartition(") ")[2].split()[1]), signal.SIGKILL)
                    signal.pause()
                return "again"
        class AsyncActor(Actor):
            async def other(self): pass
        for kind in (Actor, AsyncActor):
            actor, marker = covey.remote(restarts=5)(kind).remote(), os.path.abspath(kind.__name__)
            print(actor.lose_host.remote(marker).result(), type(actor.lose_host.options(retries=0).remote(marker + "0").exception()).__name__)
        """,
        *(PEERD, "run", "--address", address, "-n", "3"),
    )
    assert done.stdout == "again WorkerLostError\n" * 2
    assert "; Actor.lose_host may have run twice" in done.stderr and "AsyncActor.lose_host may have run twice" in done.stderr


FOUR_GPUS_EACH = {name: {"CUDA_VISIBLE_DEVICES": ",".join(f"GPU-{name}{index}" for index in range(4))} for name in "ab"}
EIGHT_ACTORS = """
    import os, socket, covey
    covey.init({workers}, address={address!r})

    @covey.remote(gpus=1)
    class Rank:
        def device(self):
            return os.environ["CUDA_VISIBLE_DEVICES"]

        def meet(self, rank, store):
            import torch, torch.distributed as distributed
            os.environ["GLOO_SOCKET_IFNAME"] = "lo"
            distributed.init_process_group("gloo", "file://" + store, rank=rank, world_size=8)
            distributed.barrier()
            total = torch.tensor([rank])
            distributed.all_reduce(total)
            return total.item()

    ranks = [Rank.remote() for _ in range(8)]
    print(*sorted(covey.get([each.device.remote() for each in ranks])))
"""
EIGHT_DEVICES = " ".join(f"GPU-{name}{index}" for name in "ab" for index in range(4)) + "\n"


@pytest.mark.parametrize("gpus", [FOUR_GPUS_EACH])
@pytest.mark.parametrize("workers", [2, 8])
def test_eight_actors_see_eight_gpus(address, workers):
    whole_host = "del ranks\n    print(covey.remote(gpus=4)(covey.gpus).remote().result())"
    done = script(
        EIGHT_ACTORS.format(workers=workers, address=address) + "    " + whole_host,
        CUDA_VISIBLE_DEVICES=FOUR_GPUS_EACH["a"]["CUDA_VISIBLE_DEVICES"],
    )
    assert done.stdout == EIGHT_DEVICES + "[0, 1, 2, 3]\n"


def test_an_executor_with_an_address(address):
    done = script(SCRIPT.format(f"2, address={address!r}"))
    assert done.stdout == f"2 {sys.prefix}\n" and "1 on " in done.stderr


def test_an_address_without_a_daemon_is_refused():
    done = script("import covey\ncovey.Executor(address='127.0.0.1:1')", code=1)
    assert "covey.Error: cannot start the workers" in done.stderr and "127.0.0.1:1" in done.stderr


def test_the_options_for_workers_on_a_cluster(address):
    write("files/note", "sent")
    text = f"""
        import os, pathlib, covey

        def read_note():
            return pathlib.Path("note").read_text(), os.environ["GREETING"]

        options = dict(address={address!r}, key_file=os.environ.pop("COVEY_KEY_FILE"), working_dir="files", env=dict(GREETING="hello"))
        with covey.Executor(1, **options) as executor:
            print(*executor.submit(read_note).result())
        covey.init(1, **options, resources=dict(licence=1), labels=dict(zone="a"))
        print(*covey.remote(resources=dict(licence=1), where="zone=a")(read_note).remote().result())
    """
    assert script(text).stdout == "sent hello\n" * 2


@pytest.mark.parametrize("option", ["pip", "conda", "image"])
def test_an_environment_needs_an_address(option):
    for start in (covey.init, covey.Executor):
        with pytest.raises(ValueError, match="address"):
            start(**{option: "files"})


@pytest.mark.needs_wheel
def test_pip_sends_covey_to_the_hosts(address):
    (wheel,) = (TOP / "build/dist").glob("covey-*.whl")
    write("requirements.txt", f"{wheel}\ncloudpickle=={sys.modules['cloudpickle'].__version__}\n")
    path = (
        {"PATH": f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}"} if sys.prefix != sys.base_prefix else {"PATH": "/usr/bin:/bin"}
    )
    assert script(SCRIPT.format(f"2, address={address!r}, pip='requirements.txt'"), **path).stdout.startswith("2 /covey-env")
    submit = [
        PEERD,
        "submit",
        "--address",
        address,
        "-n",
        "3",
        "--pip",
        "requirements.txt",
        "python",
        write("script.py", SCRIPT.format("")),
    ]
    assert "2 /covey-env" in run(*submit, **path).stdout


def test_an_executor_that_reserves_cpus_is_a_job_in_the_queue(address):
    text = f"""
        import json, os, subprocess, covey

        def write():
            open("data/file", "w").write("kept")
            return os.environ["COVEY_JOB_ID"]

        with covey.Executor(2, address={address!r}, cpus=1, volumes={{"data": "results"}}) as executor:
            job = executor.submit(write).result()
            assert not os.path.exists("data")
            assert executor.submit(len, bytes(20_000_000)).result() == 20_000_000
            assert len(executor.submit(bytes, 20_000_000).result()) == 20_000_000
            listed, = json.loads(subprocess.check_output([{PEERD!r}, "ps", "--json", "--address", {address!r}]))
            assert (listed["job"], listed["state"], listed["peers"]) == (job, "running", 3), listed
        print(job)
    """
    job = script(text).stdout.strip()
    run(PEERD, "wait", "--address", address, job)
    assert run(PEERD, "volume", "get", "--address", address, "results", "file", "-").stdout == "kept"


def test_workers_that_have_ended_are_named_at_once_and_start_again(address):
    text = f"""
        import os, subprocess, time, covey

        job_of_worker = covey.remote(os.getenv)
        covey.init(1, address={address!r}, cpus=1)
        first = job_of_worker.remote("COVEY_JOB_ID").result()
        subprocess.run([{PEERD!r}, "stop", "--address", {address!r}, first], check=True, capture_output=True)
        try:
            while True:
                covey.workers()
                time.sleep(0.1)
        except covey.Error as error:
            assert "the workers have ended" in str(error), error
        covey.init()
        print(job_of_worker.remote("COVEY_JOB_ID").result() not in (None, first))
    """
    assert script(text).stdout == "True\n"


@pytest.mark.parametrize(
    ("ending", "code", "state"),
    [("os.kill(os.getpid(), 9)", -9, "failed"), ("os._exit(3)", 3, "failed"), ("os.wait() if os.fork() else sys.exit()", 0, "succeeded")],
)
def test_the_job_of_a_script_that_vanishes_has_failed(address, ending, code, state):
    text = f"""
        import os, sys, covey

        executor = covey.Executor(1, address={address!r}, cpus=1)
        print(executor.submit(os.getenv, "COVEY_JOB_ID").result(), flush=True)
        {ending}
        assert executor.submit(abs, -1).result() == 1
    """
    job = script(text, code=code).stdout.strip()
    run(PEERD, "wait", "--address", address, job, code=0 if state == "succeeded" else 129)
    (listed,) = json.loads(run(PEERD, "ps", "--all", "--json", "--address", address).stdout)
    assert (listed["job"], listed["state"]) == (job, state)


def test_an_invited_user_has_workers_on_the_cluster(monkeypatch, tmp_path):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "logins"))
    folders = {sys.prefix, sys.base_prefix, os.path.dirname(os.path.realpath(sys.executable)), str(TOP), *filter(os.path.isdir, sys.path[1:])}
    shares = [f"--share-path={each}" for each in folders | OWN_LIBRARIES if not each.startswith("/usr")]
    with started(PEERD, "init", "--json", "--bind", "127.0.0.1:0", "--state-dir", "state", "--machines", "0", *shares) as daemon:
        there = next(each["address"] for each in map(json.loads, daemon.stdout) if each["event"] == "up")
        state = until(lambda: [each for each in json.loads(run(PEERD, "state", "--json").stdout) if each["role"] == "leader"])
        if state[0]["limits"]:
            pytest.skip(state[0]["limits"][0])
        run(PEERD, "login", json.loads(run(PEERD, "invite", "--json", "alice").stdout)["invitation"])
        text = f"import os, covey\nprint(covey.Executor(2, address={there!r}).submit(os.getenv, 'USER').result())"
        assert script(text).stdout == "alice\n"


@pytest.mark.parametrize("queue", ["", ", cpus=1"])
def test_an_executor_with_packages_of_its_own(address, queue):
    """The wheel only names the folders of this process's packages, so that no package index is needed."""
    folders = {os.path.dirname(os.path.dirname(each.__file__)) for each in (covey, cloudpickle)}
    with zipfile.ZipFile("extra-1-py3-none-any.whl", "w") as wheel:
        wheel.writestr("extra.pth", "\n".join(folders))
        wheel.writestr("extra-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: extra\nVersion: 1\n")
        wheel.writestr("extra-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr("extra-1.dist-info/RECORD", "")
    write("requirements.txt", os.path.abspath("extra-1-py3-none-any.whl") + "\n")
    path = f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}" if sys.prefix != sys.base_prefix else "/usr/bin:/bin"
    assert " /covey-env" in script(SCRIPT.format(f"2, address={address!r}, pip='requirements.txt'{queue}"), PATH=path).stdout
