// Checks of whole jobs under simulated faults. Link covey::sim. See docs/tutorials/simulation.md.
#pragma once

#include <covey/simulate/check.hpp>
