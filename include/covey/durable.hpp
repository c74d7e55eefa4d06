// Steps, state, dictionaries, queues and volumes that outlive their processes. Link covey::durable.
#pragma once

#include <covey/durable/dict.hpp>
#include <covey/durable/error.hpp>
#include <covey/durable/options.hpp>
#include <covey/durable/queue.hpp>
#include <covey/durable/state.hpp>
#include <covey/durable/volume.hpp>
#include <covey/durable/workflow.hpp>
#include <covey/storage/error.hpp>
