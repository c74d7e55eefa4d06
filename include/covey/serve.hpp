// Serving: a class or function becomes a scaled, batched service that any peer can call.
#pragma once

#include <covey/serve/deploy.hpp>
#include <covey/serve/options.hpp>
#include <covey/serve/service.hpp>
