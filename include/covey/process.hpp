// Commands, images and sandboxes. Link covey::process.
#pragma once

#include <covey/process/command.hpp>
#include <covey/process/image.hpp>
#include <covey/process/process.hpp>
#include <covey/process/sandbox.hpp>
#include <covey/process/status.hpp>
