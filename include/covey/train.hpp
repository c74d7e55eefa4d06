// Elastic training with durable checkpoints, for any tensor library. Link covey::train.
#pragma once

#include <covey/train/arguments.hpp>
#include <covey/train/checkpoint.hpp>
#include <covey/train/cursor.hpp>
#include <covey/train/metrics.hpp>
#include <covey/train/run.hpp>
#include <covey/train/session.hpp>
#include <covey/train/shard_cursor.hpp>
