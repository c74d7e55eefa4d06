// Graphs that are built once and run many times: compiled graphs of actor methods, and recorded loops of calls.
#pragma once

#include <covey/flow/graph.hpp>
#include <covey/flow/node.hpp>
#include <covey/flow/recording.hpp>
