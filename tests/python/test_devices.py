"""One rule for GPUs in each kind of Python code, with a fake driver, and the GPUs of a gang's ranks.

CUresult in CUDA's cuda.h says after which errors a process must be started again. A lack of memory is not among them.
"""

import json
import os
import sys

import pytest
from app_support import cluster, home  # noqa: F401
from covey._apps import own_daemon
from fake_driver import install_fake_driver
from hosts import on_hosts
from support import RUN, program, run, script, write

FOUR_GPUS = {"CUDA_VISIBLE_DEVICES": "4,5,6,7"}


@pytest.fixture
def driver(in_empty_folder):
    install_fake_driver()


@pytest.mark.usefixtures("driver")
def test_the_process_of_a_task_is_replaced_only_if_the_driver_says_so():
    text = """
        import covey, cuda
        covey.init(1)
        work = covey.remote(cuda.work)
        for how in ("fault", "caught", "shortage"):
            before = work.remote().result()
            print(type(work.remote(how).exception()).__name__, work.remote().result() != before)
    """
    assert script(text, **FOUR_GPUS).stdout.splitlines() == ["RuntimeError True", "NoneType True", "RuntimeError False"]


@pytest.mark.usefixtures("driver")
def test_an_actor_ends_when_it_fails_with_a_spoiled_context():
    text = """
        import covey, cuda
        covey.init(1)
        Model = covey.remote(gpus=1)(cuda.Model)
        short, careful = Model.remote(), Model.remote()
        before = short.work.remote().result()
        assert "CUDA error" in str(short.work.remote("shortage").exception()) and short.work.remote().result() == before
        assert careful.work.remote("caught").result() == careful.work.remote("caught").result()
        assert "INTERNAL" in str(careful.work.remote().exception())
        assert isinstance(careful.work.remote().exception(), covey.ActorLostError)
        with covey.Pool(Model, 1) as pool:
            assert "INTERNAL" in str(pool.work.remote("fault").exception()) and pool.work.remote().result()
    """
    assert script(text, **FOUR_GPUS).stderr.count("goes on after CUDA_ERROR_ASSERT") == 1


@pytest.mark.usefixtures("driver")
def test_calls_from_cpp_follow_the_rule(tmp_path):
    done = run(*RUN, "--threads", "1", program("python_kernels"), "devices", COVEY_PYTHON=sys.executable, PYTHONPATH=str(tmp_path))
    assert done.stdout.count("ok: ") == 6


@pytest.mark.unsanitized
@pytest.mark.usefixtures("driver")
def test_a_spoiled_process_is_not_reused_for_another_trial():
    text = """
        import cuda
        from covey import tune
        async def fit(number):
            return cuda.work("caught" if number == 1 else "good")
        found = tune.run(fit, {"number": tune.choice(0, 1, 2)}, sample="grid", concurrency=1, reuse_process=True, quiet=True)
        first, second, third = (each.metrics for each in found.trials)
        assert third and first == second != third, found.trials
    """
    script(text)


@pytest.mark.unsanitized
@pytest.mark.usefixtures("driver", "cluster")
def test_a_spoiled_replica_is_replaced_and_its_waiting_calls_run_in_the_next():
    text = """
        import concurrent.futures, os, time
        import covey, cuda
        app = covey.App("model")

        @app.function(gpus=1)
        def work(how="good", marker=None):
            if marker:
                os.mkdir(marker)  # which fails if the call is repeated
                while not os.path.exists(marker + "/go"):
                    time.sleep(0.01)
            return cuda.work(how)

        with app.run(), concurrent.futures.ThreadPoolExecutor() as threads:
            bad = threads.submit(work.call, "fault", os.path.abspath("began"))
            while not os.path.exists("began") and not bad.done():
                time.sleep(0.01)
            waiting = [threads.submit(work.call), work.spawn()]
            time.sleep(0.5)  # for both to reach the replica's queue
            os.mkdir("began/go")
            assert "INTERNAL" in str(bad.exception())
            (second,) = {each.result() for each in waiting}
            assert work.call("caught") == second != (third := work.call())
            assert "CUDA error" in str(threads.submit(work.call, "shortage").exception()) and work.call() == third
    """
    assert "replaced, because it cannot use CUDA after CUDA_ERROR_ILLEGAL_ADDRESS" in script(text).stderr


@pytest.mark.unsanitized
@pytest.mark.usefixtures("driver", "cluster")
@pytest.mark.parametrize("kind", ["asgi", "server"])
def test_a_spoiled_web_replica_is_replaced(kind):
    """A web framework catches the exceptions of its handlers. A small server stands in for uvicorn."""
    server = """
        import http.server
        def run(application, host, port, **options):
            class Handler(http.server.BaseHTTPRequestHandler):
                def do_GET(self):
                    body = str(application(self.path)).encode()
                    self.wfile.write(b"HTTP/1.1 200 OK\\r\\nConnection: close\\r\\nContent-Length: %d\\r\\n\\r\\n%b" % (len(body), body))
            http.server.ThreadingHTTPServer((host, port), Handler).serve_forever()
    """
    write("uvicorn.py", server)
    text = """
        import contextlib, os, time, urllib.request
        import covey, cuda, uvicorn
        app = covey.App("site")

        def answer(path):
            return cuda.work("caught") if path == "/bad" else os.getpid()

        @app.function(gpus=1, listen=0, KIND=True)
        def web():
            return answer if "KIND" == "asgi" else uvicorn.run(answer, "127.0.0.1", int(os.environ["PORT"]))

        with app.run():
            first = latest = urllib.request.urlopen(web.url + "bad").read()
            while latest == first:
                time.sleep(0.2)
                with contextlib.suppress(OSError):
                    latest = urllib.request.urlopen(web.url).read()
    """
    script(text.replace("KIND", kind), no_proxy="*")


@pytest.mark.parametrize(("visible", "count"), [("2,GPU-a,MIG-b", 3), ("0,-1,1", 1), ("none", 0), ("", 0)])
def test_a_local_app_counts_the_gpus_before_the_first_invalid_one(visible, count, monkeypatch):
    """Source: CUDA's Programming Guide, "CUDA Environment Variables"."""
    monkeypatch.delenv("COVEY_GPUS", raising=False)
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", visible)
    monkeypatch.setattr(own_daemon, "_count_with_mig", lambda: 8)
    assert own_daemon.count_gpus() == count


GANG = """
    import json, os, covey
    class Rank:
        def __init__(self):
            self.seen = [os.environ[each] for each in ("LOCAL_RANK", "LOCAL_WORLD_SIZE", "GROUP_RANK", "CUDA_VISIBLE_DEVICES")]
        def describe(self):
            return *self.seen, covey.gpus()
    covey.init(2)
    with covey.Gang(covey.remote(Rank).options(gpus=%s, cores=0.25), %s, visible_gpus=%r) as gang:
        print(json.dumps(gang.describe.remote().result()))
"""


@pytest.mark.parametrize(("gpus", "size", "own", "option"), [(1, 3, [[0], [1], [2]], None), (2, 2, [[0, 1], [2, 3]], "host")])
def test_the_ranks_of_a_host_see_each_others_gpus(gpus, size, own, option):
    """As under torchrun; see PyTorch's torch/distributed/elastic/agent/server/local_elastic_agent.py."""
    done = script(GANG % (gpus, size, option), **FOUR_GPUS)
    seen = json.loads(done.stdout)
    visible = seen[0][3]
    assert seen == [[str(rank), str(size), "0", visible, own[rank]] for rank in range(size)]
    assert sorted(visible.split(",")) == list("4567")[: gpus * size]


@pytest.mark.usefixtures("driver")
def test_each_thread_of_a_rank_has_its_own_gpu_as_the_current_one():
    text = """
        import ctypes, covey
        class Rank:
            def __init__(self): self.first = self.current()
            def current(self): return ctypes.CDLL("libcuda.so.1").fake_current_device()
            def both(self): return self.first, self.current()
        covey.init(2)
        with covey.Gang(covey.remote(gpus=1, cores=0.25, max_concurrency=2)(Rank), 2) as gang:
            assert gang.both.remote().result() == [(0, 0), (1, 1)]
    """
    assert not script(text, LD_LIBRARY_PATH=os.getcwd(), **FOUR_GPUS).stderr


def test_a_rank_can_see_only_its_own_gpu():
    done = script(GANG % (1, 2, "own"), **FOUR_GPUS)
    seen = json.loads(done.stdout)
    assert sorted(each.pop(3) for each in seen) == ["4", "5"] and seen == [["0", "1", rank, [0]] for rank in "01"]
    assert not done.stderr


@pytest.mark.parametrize(("option", "count"), [("host", 2), ("own", 1), (None, 1)])
def test_a_rank_sees_only_its_own_mig_device_by_default(option, count):
    """CUDA may show it only one: NVIDIA's MIG User Guide, "CUDA Device Enumeration"."""
    done = script(GANG % (1, 2, option), CUDA_VISIBLE_DEVICES="MIG-a,MIG-b")
    assert [each[3].count("MIG-") for each in json.loads(done.stdout)] == [count] * 2


def test_workers_that_divide_a_host_count_as_hosts():
    done = script(GANG % (2, 2, "host"), *RUN, "-n", "3", "--threads", "1", "--isolate", **FOUR_GPUS)
    assert [each[:3] for each in json.loads(done.stdout)] == [["0", "1", "0"], ["0", "1", "1"]]


def test_ranks_that_share_a_gpu_cannot_select_it_by_their_rank():
    assert "needs whole GPUs" in script(GANG % (0.5, 2, "host"), code=1, **FOUR_GPUS).stderr


@pytest.mark.unsanitized
@pytest.mark.parametrize("queued", ["", "gpus=1"])
def test_the_script_hears_that_its_gang_would_use_tcp(queued):
    """NCCL falls back to TCP without a word: NVIDIA/nccl issue 941."""
    said = on_hosts("gang_beside_rdma.py", queued).stdout
    assert "NCCL will use TCP between hosts" in said and "(mlx5_0): NCCL_NET is Socket" in said, said
