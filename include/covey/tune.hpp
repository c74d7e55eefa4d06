// Hyperparameter search: trials on all peers, with pruning, checkpoints and studies that resume. Link covey::tune.
#pragma once

#include <covey/tune/options.hpp>
#include <covey/tune/record.hpp>
#include <covey/tune/results.hpp>
#include <covey/tune/run.hpp>
#include <covey/tune/trial.hpp>
