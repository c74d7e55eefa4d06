"""Trains PPO on CartPole-v1 with Stable-Baselines3, for bench/rl.cpp.

Prints the steps, the elapsed seconds and the CPU seconds of training, without those of starting up.
The time in the Python environments is left out too, because covey's environments are compiled.
"""

import argparse
import time
from typing import Any

import torch
from stable_baselines3 import PPO
from stable_baselines3.common.env_util import make_vec_env


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for name in ("steps", "environments", "rollout_steps", "batch_size", "epochs", "seed"):
        parser.add_argument(name, type=int)
    args = parser.parse_args()

    torch.set_num_threads(1)
    environments = make_vec_env("CartPole-v1", n_envs=args.environments, seed=args.seed)
    model = PPO("MlpPolicy", environments, n_steps=args.rollout_steps, batch_size=args.batch_size, n_epochs=args.epochs, seed=args.seed,
                device="cpu")
    model.learn(1)  # one rollout and update, to warm up
    step = environments.step
    in_environments = 0.0

    def timed_step(actions: Any) -> Any:
        nonlocal in_environments
        begin = time.perf_counter()
        result = step(actions)
        in_environments += time.perf_counter() - begin
        return result

    environments.step = timed_step
    before = model.num_timesteps
    started, cpu_started = time.perf_counter(), time.process_time()
    model.learn(args.steps, reset_num_timesteps=False)
    seconds, cpu_seconds = time.perf_counter() - started, time.process_time() - cpu_started
    if in_environments == 0:
        raise RuntimeError("the environments were not timed: this Stable-Baselines3 does not call their step()")
    print(model.num_timesteps - before, seconds - in_environments, cpu_seconds - in_environments)


if __name__ == "__main__":
    main()
