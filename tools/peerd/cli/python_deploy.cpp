// `peerd deploy FILE.py`, whose work the Python package does.
#include <peerd/cli/command_line.hpp>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdlib>
#include <string_view>
#include <system_error>

#include <unistd.h>

namespace peerd {

namespace {

/// The current folder must not hide the package.
constexpr const char* python_deploy_program = R"(import sys
sys.path[:] = filter(None, sys.path)
try:
    from covey._apps.command import main
except ImportError as error:
    sys.exit(f"peerd: {sys.executable} needs covey's wheel to deploy functions ({error}); to deploy a program, give --name")
sys.exit(main())
)";

/// Any other option or word means that the file is a program, for which the parser asks for --name.
bool names_python_app(const std::vector<std::string>& arguments) {
    constexpr std::array<std::string_view, 6> mesh_flags{"--address",     "--key-file",  "--certificate",
                                                         "--private-key", "--authority", "--cluster"};
    if (arguments.empty() || arguments[0] != "deploy") return false;
    int files = 0;
    for (std::size_t i = 1; i < arguments.size(); ++i) {
        const std::string_view word = arguments[i];
        if (std::ranges::count(mesh_flags, word.substr(0, word.find('='))) != 0) {
            if (word.find('=') == std::string_view::npos) ++i;
        } else if (word.ends_with(".py") && !word.starts_with('-')) {
            ++files;
        } else if (word != "--json" && word != "--dry-run") {
            return false;
        }
    }
    return files == 1;
}

bool lacks_name_for_python_file(const std::vector<std::string>& arguments) {
    const auto is_python = [](const std::string& word) { return word.ends_with(".py"); };
    const auto is_name_or_help = [](const std::string& word) { return word.starts_with("--name") || word == "--help" || word == "-h"; };
    return !arguments.empty() && arguments[0] == "deploy" && std::ranges::any_of(arguments, is_python) &&
           std::ranges::none_of(arguments, is_name_or_help);
}

}  // namespace

void deploy_python_app_if_asked(const std::vector<std::string>& arguments) {
    if (!names_python_app(arguments)) {
        if (lacks_name_for_python_file(arguments))
            tell_user("a covey.App takes its options from its decorators, and a program needs a name");
        return;
    }
    const char* const chosen = std::getenv("COVEY_PYTHON");
    std::vector<std::string> words{chosen != nullptr && *chosen != '\0' ? chosen : "python3", "-c", python_deploy_program};
    words.insert(words.end(), arguments.begin() + 1, arguments.end());
    execvp(words[0].c_str(), covey::detail::pointers_to(words).data());
    const int code = errno;
    throw std::system_error(code, std::generic_category(), "cannot start " + words[0] + " to deploy functions; set COVEY_PYTHON");
}

}  // namespace peerd
