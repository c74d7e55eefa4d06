"""Trains PPO on CartPole-v1 with Stable-Baselines3, for bench/rl.cpp.

Prints the steps, the elapsed seconds and the CPU seconds of training, without those of starting up.
"""

import argparse
import time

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
    before = model.num_timesteps
    started, cpu_started = time.perf_counter(), time.process_time()
    model.learn(args.steps, reset_num_timesteps=False)
    print(model.num_timesteps - before, time.perf_counter() - started, time.process_time() - cpu_started)


if __name__ == "__main__":
    main()
