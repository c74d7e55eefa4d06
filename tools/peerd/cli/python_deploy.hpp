// `peerd deploy FILE.py`, whose work the Python package does.
#pragma once

#include <string>
#include <vector>

namespace peerd {

/// Replaces this process with Python if the arguments are `deploy` and a Python file, without --name. Otherwise it returns.
/// Throws std::system_error if Python cannot be started.
void deploy_python_app_if_asked(const std::vector<std::string>& arguments);

}  // namespace peerd
