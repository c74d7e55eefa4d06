// Datasets: lazy, streaming pipelines over files that are larger than memory. Link covey::data.
#pragma once

#include <covey/data/dataset.hpp>
#include <covey/data/decimal.hpp>
#include <covey/data/error.hpp>
#include <covey/data/expression.hpp>
#include <covey/data/ipc.hpp>
#include <covey/data/options.hpp>
#include <covey/data/read.hpp>
#include <covey/data/rows.hpp>
#include <covey/data/shard.hpp>
#include <covey/data/uuid.hpp>
#include <covey/data/zoned_time.hpp>
