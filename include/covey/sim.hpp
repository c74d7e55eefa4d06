// Checks of whole jobs under simulated faults. Link covey::sim. See docs/simulation.md.
#pragma once

#include <covey/simulate/check.hpp>
