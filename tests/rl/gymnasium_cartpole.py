"""Prints episodes of Gymnasium's CartPole-v1: gymnasium_cartpole.py EPISODES STRIDE

An episode has a line with its start state, one with its actions, and one for every STRIDE-th step and its last step. That line has the
step's number, its observation, its reward, and whether it terminated and truncated. samples/cartpole.txt is the output for `4 50`.
"""

import random
import sys

import gymnasium


def main():
    episodes, stride = map(int, sys.argv[1:])
    environment = gymnasium.make("CartPole-v1")
    for seed in range(episodes):
        choices = random.Random(seed)
        observation, _ = environment.reset(seed=seed)
        print("start", *(repr(float(value)) for value in environment.unwrapped.state))
        actions, lines, is_over = "", [], False
        while not is_over:
            # Random actions drop the pole, balancing alone lets the cart run away, and steering as well reaches the time limit.
            x, speed, angle, spin = observation
            push = [choices.random() - 0.5, angle + 0.5 * spin + 0.03, angle + 0.5 * spin + 0.02 * x + 0.1 * speed][seed % 3]
            actions += str(int(push > 0))
            observation, reward, terminated, truncated, _ = environment.step(int(push > 0))
            is_over = terminated or truncated
            if is_over or len(actions) % stride == 0:
                lines.append(" ".join(["step", str(len(actions)), *map(str, observation), f"{reward} {int(terminated)} {int(truncated)}"]))
        print("actions", actions)
        print("\n".join(lines))


if __name__ == "__main__":
    main()
