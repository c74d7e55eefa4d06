// PPO, IMPALA and DQN learners on libtorch. Link covey::rl_libtorch.
// This includes no header of libtorch. To supply a network, also include <covey/rl/libtorch/network.hpp>.
#pragma once

#include <covey/rl.hpp>
#include <covey/rl/libtorch/learner.hpp>
