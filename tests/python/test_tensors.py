"""PyTorch's tensors and Arrow's tables as objects and as arguments of C++."""

import os
import random
import subprocess
import sys

import covey
import numpy as np
import pyarrow as pa
import pytest
import torch
from app_support import home  # noqa: F401
from covey._apps.values import dump_pickle, load_pickle
from hosts import on_hosts
from support import PEERD, TOP, script, write
from test_cluster import EIGHT_ACTORS, EIGHT_DEVICES, FOUR_GPUS_EACH, address  # noqa: F401
from test_objects import apply, is_shared

pytestmark = pytest.mark.usefixtures("two_workers")


def test_a_table_is_shared():
    table = pa.table({"n": range(100_000), "s": map(str, range(100_000))})
    shared = apply.remote(lambda got: [is_shared(each.chunk(0).buffers()[-1].address) for each in got.columns], covey.put(table))
    assert shared.result() == [True, True] and apply.remote(covey.put, table).result().get().equals(table)


def test_a_tensor_is_shared_until_it_is_written():
    tensor = torch.arange(1_000_000.0)
    ref = covey.put((tensor, tensor[10:20]))

    def change(pair):
        pair[0].add_(1)
        return is_shared(pair[0].data_ptr()), pair[1][0].item()

    assert apply.remote(change, ref).result() == change(ref.get()) == (True, 11)
    assert torch.equal(ref.get()[0], tensor)


def test_a_model_keeps_its_parameters():
    model = torch.nn.Linear(300, 300)
    copy = covey.put(model).get()
    assert type(copy.weight) is torch.nn.Parameter and is_shared(copy.weight.data_ptr())
    copy(torch.ones(300)).sum().backward()
    assert torch.equal(copy.weight, model.weight) and copy.weight.grad.sum() == 90_000


@pytest.mark.parametrize("seed", range(30))
def test_random_arrays_and_tensors_equal_their_originals(seed):
    choose = random.Random(seed)
    shape = [choose.choice([0, 1, 3, 70]) for _ in range(choose.randrange(4))]
    array = np.asarray(np.random.default_rng(seed).uniform(0, 100, shape)).astype(choose.choice(["f2", "f8", "i1", "c8", "?"]))
    tensor = torch.from_numpy(array.copy())
    for make in (lambda x: x, lambda x: x.swapaxes(0, -1), lambda x: x[1::2])[: 3 if shape else 1]:
        values = make(array), make(tensor), make(tensor.real.to(torch.bfloat16))
        for copies in (covey.put(values).get(), apply.remote(tuple, covey.put(values)).result()):
            assert copies[0].dtype == array.dtype and np.array_equal(copies[0], values[0])
            assert all(a.dtype == b.dtype and torch.equal(a, b) for a, b in zip(copies[1:], values[1:], strict=True))


def test_cpp_takes_a_tensor(kernels):
    assert np.array_equal(kernels.same(torch.ones(3)), torch.ones(3))


def test_the_default_device_does_not_move_an_object():
    ref = covey.put(torch.ones(100_000))
    with torch.device("meta"):
        assert ref.get().device.type == "cpu"


def test_a_tensor_of_a_gpu_arrives_on_the_cpu_of_a_process_without_one():
    """The sender only claims that its tensors are on a GPU."""
    script("""
        import covey, torch
        def make():
            torch.serialization.register_package(0, lambda storage: "cuda:3", lambda storage, location: None)
            whole = torch.arange(4.0)
            return whole, whole[2:], torch.nn.Linear(2, 2)
        whole, part, model = covey.remote(make).remote().result()
        assert whole.device.type == model.weight.device.type == "cpu" and part.tolist() == [2, 3]
    """)


@pytest.mark.parametrize("gpus", [FOUR_GPUS_EACH])
def test_eight_actors_on_two_hosts_meet_over_gloo(address):  # noqa: F811
    meet = "    print(set(covey.get([each.meet.remote(rank, os.path.abspath('store')) for rank, each in enumerate(ranks)])))"
    done = script(EIGHT_ACTORS.format(workers=2, address=address) + meet, **FOUR_GPUS_EACH["a"])
    assert done.stdout == EIGHT_DEVICES + "{28}\n"


def test_a_gang_meets_in_torch_distributed_and_reduces_tensors(two_workers):
    class Rank:
        def __init__(self):
            torch.distributed.init_process_group()

        def run(self):
            own = torch.distributed.get_rank() + 1.0
            theirs, ours = torch.full([3], own), torch.full([2, 3], own, dtype=torch.bfloat16, requires_grad=True).T
            torch.distributed.all_reduce(theirs)
            covey.collective.all_reduce(ours)
            gathered = covey.collective.all_gather(torch.tensor(own, dtype=torch.float16))
            return theirs.tolist(), ours[:, 0].tolist(), gathered.tolist(), gathered.dtype

    with covey.Gang(Rank, 2) as gang:
        assert gang.run.remote().result() == [([3] * 3, [3] * 3, [1, 2], torch.float16)] * 2


@pytest.mark.usefixtures("home")
def test_a_functions_tensors_arrive_on_a_device_that_the_receiver_has():
    """PyTorch's own pickles need the sender's device; see its torch/serialization.py. Both sides only claim to use a GPU."""
    script("""
        import covey, torch
        torch.serialization.register_package(0, lambda storage: "cuda:3", lambda storage, location: None)
        app = covey.App("tensors")
        @app.function()
        def double(tensor):
            return 2 * tensor
        with app.run():
            assert double.call(torch.ones(2)).tolist() == double.spawn(torch.ones(2)).result().tolist() == [2, 2]
    """)


@pytest.mark.parametrize(("held", "expected"), [([], [0, 1, 3, 0]), ([1], [1, 1, 1, 1]), ([2, 3], [2, 3, 3, 2])])
def test_a_tensor_arrives_on_a_ranks_own_gpu(held, expected, monkeypatch):
    """The receiver sees four."""
    chosen = []

    def move(storage, index):
        chosen.append(index)
        return storage

    monkeypatch.setattr("covey._devices.held", held)
    monkeypatch.setattr(torch.cuda, "is_available", lambda: True)
    monkeypatch.setattr(torch.cuda, "device_count", lambda: 4)
    monkeypatch.setattr(torch.UntypedStorage, "cuda", move)
    for place in ("cpu", "cuda:0", "cuda:1", "cuda:3", "cuda:7"):
        monkeypatch.setattr(torch.serialization, "location_tag", lambda storage, place=place: place)
        assert load_pickle(dump_pickle(torch.ones(1), "a tensor")).item() == 1
    assert chosen == expected


def test_hybrid_sharding_shards_within_hosts_and_replicates_across_them():
    """Each line has the first rank of the host, the two groups, and the rank's half of the mean gradient."""
    assert on_hosts("sharding_on_hosts.py").stdout.splitlines() == [
        "0 [0, 1] [0, 2] [0, 3, 6, 9]",
        "0 [0, 1] [1, 3] [12, 15, 18, 21]",
        "2 [2, 3] [0, 2] [0, 3, 6, 9]",
        "2 [2, 3] [1, 3] [12, 15, 18, 21]",
    ]


def test_each_task_process_has_its_own_stream_of_pytorch_s_generators():
    write("seeded.py", "import torch\ntorch.manual_seed(1)\ndef draw(_): return torch.rand(1).item()")
    script("""
        import torch, covey, seeded
        covey.init(1)
        rng = torch.Generator().manual_seed(1)
        for draw in seeded.draw, lambda _: torch.rand(1, generator=rng).item():
            assert len(set(covey.remote(draw).options(max_calls=1).map(range(2)))) == 2
        assert covey._pickling.dump_value(torch.ones(3)) == covey._pickling.dump_value(kept := torch.ones(3)) and kept is not None
        assert covey.remote(lambda each: each + 1).remote(torch.arange(4)[1:]).result().tolist() == [2, 3, 4]
    """)


@pytest.mark.usefixtures("home")
@pytest.mark.parametrize(
    ("check", "line", "count"),
    [(each, "has returned a tensor on cpu", 4) for each in ("task", "actor", "function")]
    + [(each, "has trained on cpu", 2) for each in ("gang", "ranks")],
)
def test_the_checks_for_gpu_hosts_pass_without_cuda(check, line, count):
    """The variables and the time limit are those of `tools/gpu-check --cpu`. Each of a check's processes imports PyTorch."""
    path = os.pathsep.join([os.path.dirname(PEERD), os.environ["PATH"]])
    variables = os.environ | {"CUDA_VISIBLE_DEVICES": "0,1", "COVEY_GPUS": "2", "PATH": path}
    command = [sys.executable, TOP / "tools/gpu_check.py", check, "cpu"]
    done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=900, check=False)
    assert (done.returncode, done.stdout.count(line)) == (0, count), done.stdout + done.stderr
