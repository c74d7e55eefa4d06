"""Trains with FSDP's hybrid sharding over Gloo, in a gang on two hosts with two GPUs each. It runs in a namespace of its own."""

import os
import sys

from hosts import running, start_cluster
from support import run, write

# FSDP takes `device_count()` of the device's module for the number of ranks on a host: PyTorch's torch/distributed/fsdp/_init_utils.py.
SCRIPT = """
    import os, covey

    class Rank:
        def train(self):
            import torch, torch.distributed as dist
            from torch.distributed.fsdp import FullyShardedDataParallel, ShardingStrategy
            torch.cpu.device_count = lambda: len(os.environ["CUDA_VISIBLE_DEVICES"].split(","))  # what CUDA would count
            dist.init_process_group("gloo")
            layer = torch.nn.Linear(8, 1, bias=False)
            options = dict(sharding_strategy=ShardingStrategy.HYBRID_SHARD, auto_wrap_policy=lambda **_: False)
            model = FullyShardedDataParallel(layer, device_id=torch.device("cpu"), **options)
            model(torch.arange(8.0) * 2 * dist.get_rank()).sum().backward()
            groups = [dist.get_process_group_ranks(each) for each in (model.process_group, model._inter_node_pg)]
            return os.readlink("/proc/self/ns/net"), *groups, next(model.parameters()).grad.int().tolist()

    with covey.Gang(covey.remote(Rank).options(gpus=1, cores=0.25), 4, visible_gpus="host") as gang:
        seen = gang.train.remote().result()
    hosts = [each[0] for each in seen]
    for host, *rest in seen:
        print(hosts.index(host), *rest)
"""

with running:
    os.environ["CUDA_VISIBLE_DEVICES"] = "0,1"
    launcher, _ = start_cluster()
    print(run(*launcher, "-n", "3", sys.executable, os.path.abspath(write("train.py", SCRIPT))).stdout, end="")
