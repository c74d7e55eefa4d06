// Compiled graphs: fixed graphs of actor methods whose values go directly from stage to stage.
#pragma once

#include <covey/flow/graph.hpp>
#include <covey/flow/node.hpp>
