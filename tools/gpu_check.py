"""The part of tools/gpu-check that uses PyTorch: gpu_check.py CHECK [cpu]

It exits with 77 if the host lacks what the check needs. With `cpu`, the same steps run without CUDA, which tests this script.
"""

import os
import subprocess
import sys
from typing import Any, NoReturn

import covey
import torch
import torch.distributed
import torch.multiprocessing


def skip(reason: str) -> NoReturn:
    print("skipped:", reason)
    sys.exit(77)


def need_gpus(kind: str, count: int) -> None:
    if kind == "cuda" and torch.cuda.device_count() < count:
        skip(f"it needs {count} GPUs, and PyTorch sees {torch.cuda.device_count()}")


def work(kind: str, what: str) -> tuple[int, Any]:
    """Returns its process, and a tensor on its device."""
    values = torch.arange(4.0, device=kind)
    if what == "shortage":
        torch.empty(1 << 50, device=kind)
    if what == "fault":
        values[torch.tensor([99], device=kind)].cpu()  # a device-side assertion, which spoils the context
    return os.getpid(), values * 2


def check_recovery(kind: str, call: Any, keeps_process: bool) -> None:
    def good_call() -> int:
        pid, values = call(kind, "nothing")
        assert values.tolist() == [0, 2, 4, 6], values
        print("process", pid, "has returned a tensor on", values.device)
        return int(pid)

    for what in ("shortage", "fault"):
        before = good_call()
        try:
            call(kind, what)
        except (RuntimeError, IndexError, covey.Error) as error:
            print(what, "has raised", type(error).__name__)
        else:
            raise AssertionError(f"the {what} has raised nothing")
        is_replaced = good_call() != before
        assert not keeps_process or is_replaced == (what == "fault" and kind == "cuda"), f"replaced after the {what}: {is_replaced}"


class Worker:
    def run(self, function: Any, *arguments: Any) -> Any:
        return function(*arguments)


def train_one_step(kind: str) -> str:
    """Compares DDP's gradient with the known mean."""
    device = torch.device(f"cuda:{os.environ['LOCAL_RANK']}" if kind == "cuda" else kind)
    if kind == "cuda":
        torch.cuda.set_device(device)
    torch.distributed.init_process_group("nccl" if kind == "cuda" else "gloo")
    layer = torch.nn.Linear(1, 1, device=device)
    model = torch.nn.parallel.DistributedDataParallel(layer)
    model(torch.full((1, 1), torch.distributed.get_rank() + 1.0, device=device)).sum().backward()
    assert layer.weight.grad is not None and layer.weight.grad.item() == 1.5, layer.weight.grad
    if kind == "cuda" and torch.cuda.device_count() > 1:
        exchange_ipc_handle(device)
    torch.distributed.destroy_process_group()
    return f"rank {os.environ['RANK']} has trained on {device}"


def exchange_ipc_handle(device: Any) -> None:
    own = torch.full((4,), 7.0 + torch.distributed.get_rank(), device=device)
    is_owner = torch.distributed.get_rank() == 0
    handles: list[Any] = [torch.multiprocessing.reductions.reduce_tensor(own) if is_owner else None]
    torch.distributed.broadcast_object_list(handles)
    rebuild, arguments = handles[0]
    assert is_owner or rebuild(*arguments).tolist() == [7] * 4
    torch.distributed.barrier()


app = covey.App("gpu-check")


@app.function(gpus=1)
def served(kind: str, what: str) -> tuple[int, Any]:
    return work(kind, what)


def run_check(check: str, kind: str = "cuda") -> None:
    print("PyTorch", torch.__version__, "with CUDA", torch.version.cuda)
    need_gpus(kind, 2 if check in ("gang", "ranks") else 1)
    match check:
        case "task":
            task = covey.remote(gpus=1, retries=0)(work)
            check_recovery(kind, lambda *arguments: task.remote(*arguments).result(), keeps_process=False)
        case "actor":
            actor = covey.remote(gpus=1, restarts=1)(Worker).remote()
            check_recovery(kind, lambda *arguments: actor.run.remote(work, *arguments).result(), keeps_process=True)
        case "function":
            with app.run():
                check_recovery(kind, served.call, keeps_process=True)
        case "gang":
            with covey.Gang(covey.remote(gpus=1)(Worker), 2, visible_gpus="host") as gang:
                print(*gang.run.remote(train_one_step, kind).result(), sep="\n")
        case "ranks":
            subprocess.run(["peerd", "run", "--ranks", "2", "--max-restarts", "0", sys.executable, __file__, "rank", kind], check=True)
        case "rank":
            print(train_one_step(kind))
        case _:
            sys.exit(f"there is no check {check}")


if __name__ == "__main__":
    run_check(*sys.argv[1:] or sys.exit(__doc__))
