// Reinforcement learning without a tensor library: environments, runners, returns and replay. Link covey::rl.
#pragma once

#include <covey/rl/cartpole.hpp>
#include <covey/rl/environment.hpp>
#include <covey/rl/mlp_policy.hpp>
#include <covey/rl/normalization.hpp>
#include <covey/rl/policy.hpp>
#include <covey/rl/replay_buffer.hpp>
#include <covey/rl/returns.hpp>
#include <covey/rl/rollout.hpp>
#include <covey/rl/runners.hpp>
