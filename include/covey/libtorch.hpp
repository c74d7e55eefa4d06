// The adapter between covey::train and libtorch. Link covey::libtorch. For NCCL, also include <covey/libtorch/nccl.hpp>.
#pragma once

#include <covey/libtorch/batch_norm.hpp>
#include <covey/libtorch/data_parallel.hpp>
#include <covey/libtorch/device.hpp>
#include <covey/libtorch/loss_scaler.hpp>
#include <covey/libtorch/safetensors.hpp>
#include <covey/libtorch/sharding.hpp>
#include <covey/libtorch/state.hpp>
#include <covey/libtorch/tensor.hpp>
#include <covey/libtorch/tensor_group.hpp>
