// Typed calls to a deployed app, by its name. Link covey::app.
#pragma once

#include <covey/app/function.hpp>
#include <covey/app/functions.hpp>
#include <covey/http.hpp>
