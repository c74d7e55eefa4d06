#include <peerd/jobs/inline_scripts.hpp>

#include <algorithm>
#include <array>
#include <string_view>

namespace peerd {

namespace {

struct interpreter {
    std::string_view name;     ///< without a version
    std::string_view letters;  ///< of the options that take a script
};

constexpr std::array<interpreter, 11> interpreters{{{"sh", "c"},
                                                    {"ash", "c"},
                                                    {"bash", "c"},
                                                    {"dash", "c"},
                                                    {"ksh", "c"},
                                                    {"zsh", "c"},
                                                    {"python", "c"},
                                                    {"perl", "eE"},
                                                    {"ruby", "e"},
                                                    {"node", "ep"},
                                                    {"Rscript", "e"}}};

const interpreter* find_interpreter(std::string_view path) {
    path.remove_prefix(path.rfind('/') + 1);
    const std::string_view name = path.substr(0, path.find_last_not_of("0123456789.") + 1);
    const auto found = std::ranges::find(interpreters, name, &interpreter::name);
    return found != interpreters.end() ? &*found : nullptr;
}

}  // namespace

std::string interpreter_of_lines(const std::vector<std::string>& argv) {
    const interpreter* current = nullptr;  // it may follow a wrapper such as env or timeout
    bool is_script_next = false;
    for (const std::string_view word : argv) {
        if (current != nullptr && word.starts_with('-')) {
            is_script_next = is_script_next || (!word.starts_with("--") && word.find_first_of(current->letters) != word.npos);
        } else if (is_script_next) {
            return word != "{line}" && word.find("{line}") != word.npos ? std::string(current->name) : std::string();
        } else if (const interpreter* const named = find_interpreter(word)) {
            current = named;
        }
    }
    return {};
}

}  // namespace peerd
