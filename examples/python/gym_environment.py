"""Gymnasium's environments with discrete actions, for gymnasium.cpp. Needs: pip install gymnasium"""

from dataclasses import dataclass
from typing import Any

import gymnasium


@dataclass
class Step:
    observation: list[float]
    reward: float
    terminated: bool
    truncated: bool


class Environment:
    def __init__(self, name: str) -> None:
        self.inner: Any = gymnasium.wrappers.FlattenObservation(gymnasium.make(name))

    def spaces(self) -> dict[str, Any]:
        """The fields of covey::rl::spaces."""
        size, actions = self.inner.observation_space.shape[0], self.inner.action_space.n
        return {"observation_size": size, "discrete_actions": actions, "action_low": [], "action_high": []}

    def reset(self, seed: int) -> list[float]:
        return list(self.inner.reset(seed=seed)[0].tolist())

    def step(self, action: int) -> Step:
        observation, reward, terminated, truncated, _ = self.inner.step(action)
        return Step(observation.tolist(), float(reward), terminated, truncated)
