// A program of three source files that calls a function on every peer.
#pragma once

#include <covey/covey.hpp>

covey::task<int> square_on(covey::peer_id target, int number);
covey::task<int> print_squares(covey::peer& self);
