// The command line of covey-tune.
#pragma once

#include <covey/tune/program.hpp>

#include <span>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

namespace covey_tune {

/// The command line cannot be meant.
class usage_error : public std::runtime_error {
public:
    using std::runtime_error::runtime_error;
};

struct option {
    std::string name;  ///< without dashes
    std::string value;
};

struct arguments {
    /// Reads the words after the program's name, and any `--config`. Throws usage_error.
    static arguments parse(std::span<const std::string> words);

    bool has(std::string_view name) const;
    /// Returns the last value of an option, or nothing.
    std::string value_of(std::string_view name) const;
    /// Returns the options that are meant for `peerd run`, as its words.
    std::vector<std::string> launch_words() const;
    /// Returns words that parse to the same, without a file.
    std::vector<std::string> words() const;

    std::vector<option> options;  ///< in order
    std::vector<std::string> command;
};

std::string help_text();

/// What the options mean.
struct settings {
    /// Throws usage_error.
    static settings from(const arguments& given);

    covey::tune::options how;
    covey::tune::program what;
    std::string folder{};
};

/// Throws usage_error if the command or a text file among its words reads variables that are set here and not by `--env`. Names no
/// values. Blocks.
void refuse_unsent_variables(const arguments& given);

}  // namespace covey_tune
