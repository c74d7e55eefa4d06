// --env-file.
#include <peerd/bundles/env_file.hpp>
#include <peerd/cli/submit.hpp>

#include <cerrno>
#include <cstdlib>
#include <fstream>
#include <system_error>

namespace peerd {

namespace {

/// It may be a pipe.
std::string text_of_env_file(const std::string& path) {
    constexpr std::size_t max_bytes = 1 << 20;
    std::string text(max_bytes + 1, '\0');
    std::ifstream file(path, std::ios::binary);
    text.resize(static_cast<std::size_t>(file.read(text.data(), std::ssize(text)).gcount()));
    if (!file.is_open() || file.bad()) throw std::system_error(errno, std::generic_category(), "it cannot be read");
    if (text.size() > max_bytes) throw std::runtime_error("it is larger than 1 MiB");
    return text;
}

}  // namespace

void add_env_file_option(CLI::App& command, std::vector<std::string>& environment, std::vector<std::string>* names) {
    CLI::Option* const single = command.get_option("--env");
    const auto add = [single, &environment, names](const std::vector<std::string>& paths) {
        std::map<std::string, std::string> variables;
        for (const std::string& path : paths) {
            std::string fault = check_by([&](const std::string& file) { parse_env_file(text_of_env_file(file), variables); })(path);
            for (const auto& each : variables) {
                if (fault.empty()) fault = (*single->get_validator(0))(each.first);
            }
            if (!fault.empty()) throw CLI::ValidationError("--env-file " + path, fault);
        }
        for (const std::string& each : environment) {
            const std::string name = each.substr(0, each.find('='));
            if (name != each || std::getenv(name.c_str()) != nullptr) variables.erase(name);
        }
        for (const auto& [name, value] : variables) {
            environment.push_back((name + "=").append(value));
            if (names != nullptr) names->push_back(name);
        }
    };
    command
        .add_option_function<std::vector<std::string>>("--env-file", add, "File of NAME=value lines, which --env outranks; may be repeated")
        ->type_name("FILE")
        ->allow_extra_args(false);
}

}  // namespace peerd
