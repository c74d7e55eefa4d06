"""Makes an interpreter a rank of a gang, with the variables and GPUs that `torch.distributed` expects."""

import contextlib
import json
import os
from pathlib import Path
from typing import NamedTuple

from . import _devices, _proxy, collective
from ._actors import Description
from ._context import Rank, parse_resources

_PLACE_BYTES = 4096  # enough for the UUIDs of a peer's 64 GPUs


class _Place(NamedTuple):
    """What a rank tells the others."""

    worker: str  # its GROUP_RANK
    gpus: list[str]


def _has_nccl_interface() -> bool:
    """A variable would outrank NCCL's own files."""
    for path in (os.environ.get("NCCL_CONF_FILE", os.path.expanduser("~/.nccl.conf")), "/etc/nccl.conf"):
        with contextlib.suppress(OSError):
            if any(line.startswith(b"NCCL_SOCKET_IFNAME=") for line in Path(path).read_bytes().splitlines()):
                return True
    return False


def _name_interface(interface: str) -> None:
    """Gloo would announce the address of the host's name, which is often on loopback, and NCCL that of the first interface."""
    os.environ.setdefault("GLOO_SOCKET_IFNAME", interface)
    if ":" not in interface and not _has_nccl_interface():
        os.environ.setdefault("NCCL_SOCKET_IFNAME", "=" + interface)


def _act_as_under_torchrun(own: _Place, places: list[_Place]) -> None:
    """The ranks of a host see all their GPUs, in the order of the ranks, and no others.

    FSDP takes `device_count()` for the number of ranks on a host; see PyTorch's torch/distributed/fsdp/_init_utils.py. The variables
    are those of its torch/distributed/elastic/agent/server/local_elastic_agent.py.
    """
    if own.gpus:
        visible = [gpu for each in places if each.worker == own.worker for gpu in each.gpus]
        os.environ["CUDA_VISIBLE_DEVICES"] = ",".join(visible)
        _devices.held = list(map(visible.index, own.gpus))
        _devices.select()
    os.environ.setdefault("TORCH_NCCL_ASYNC_ERROR_HANDLING", "1")
    os.environ.update(
        GROUP_WORLD_SIZE=str(len({each.worker for each in places})),
        ROLE_NAME="default",
        ROLE_RANK=str(Rank.number),
        ROLE_WORLD_SIZE=str(Rank.count),
        TORCHELASTIC_RUN_ID=Rank.gang,
        TORCHELASTIC_RESTART_COUNT="0",
        TORCHELASTIC_MAX_RESTARTS="0",
    )


def become_rank(description: Description) -> None:
    """Call it before the constructor is loaded, whose imports may start CUDA."""
    variables = dict(each.split("=", 1) for each in _proxy.ask_job("describe")[2])
    if interface := variables.pop("COVEY_INTERFACE"):
        _name_interface(interface)
    gpus = parse_resources(description.held).get("gpus", 0)
    own = _Place(variables["GROUP_RANK"], os.environ["CUDA_VISIBLE_DEVICES"].split(",") if gpus else [])
    os.environ.pop("TORCHELASTIC_USE_AGENT_STORE", None)
    os.environ.update(variables)
    Rank.gang, Rank.number, Rank.count = description.gang, int(variables["RANK"]), int(variables["WORLD_SIZE"])
    if not gpus and description.visible_gpus != "host":
        os.environ.setdefault("ACCELERATE_USE_CPU", "true")  # otherwise Accelerate does not connect the ranks
        return
    data = json.dumps(own).encode().ljust(_PLACE_BYTES)
    whole = bytes(collective._take_part("the start of the gang", [collective._ALL_GATHER, 0, 0, 0], _PLACE_BYTES, data))
    places = [_Place(*json.loads(whole[start : start + _PLACE_BYTES])) for start in range(0, len(whole), _PLACE_BYTES)]
    has_whole_gpus = not gpus % 1 and not any(gpu.startswith("MIG-") for each in places for gpu in each.gpus)
    if description.visible_gpus == "host" or (not description.visible_gpus and has_whole_gpus):
        _act_as_under_torchrun(own, places)
    else:  # its GPU is number 0, so it counts as the only rank of a host
        os.environ.update(LOCAL_RANK="0", LOCAL_WORLD_SIZE="1", GROUP_RANK=str(Rank.number))
