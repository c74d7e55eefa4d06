// Calls Python functions and classes, and exports functions to Python. Link covey::python; that needs no Python headers or libraries.
#pragma once

#include <covey/python/actor.hpp>
#include <covey/python/array.hpp>
#include <covey/python/call.hpp>
#include <covey/python/exception.hpp>
#include <covey/python/exported.hpp>
#include <covey/python/local_object.hpp>
