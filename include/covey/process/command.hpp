// command: describes a program to run.
#pragma once

#include <covey/core/time.hpp>
#include <covey/process/image.hpp>

#include <concepts>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey {

/// Where a command's standard output or standard error goes.
enum class output_mode : std::uint8_t {
    capture,  ///< to the result, or to a stream of its process
    inherit,  ///< to the same file as that of the peer that runs it; not in a sandbox
    discard,  ///< nowhere
    merge,    ///< for standard error: wherever standard output goes
};

namespace detail::processes {

struct command_spec {
    std::vector<std::string> arguments;
    std::map<std::string, std::optional<std::string>> variables;
    bool inherits_variables = true;
    std::string directory;
    std::optional<std::string> input;
    output_mode output = output_mode::capture;
    output_mode errors = output_mode::capture;
    std::uint64_t max_output = 16 << 20;
    std::optional<duration> timeout;
    duration grace = std::chrono::seconds(2);
    std::vector<int> allowed_codes;  // besides 0
    image environment;
    std::map<std::string, std::string> shared;  // the host's path for each one in the image
};

template <class T>
concept word = std::convertible_to<const T&, std::string> || std::convertible_to<const T&, std::string_view>;

}  // namespace detail::processes

/// A string, a string view or a path, or a container of them.
template <class T>
concept command_argument = detail::processes::word<T> || detail::processes::word<typename T::value_type>;

/// A program with its arguments and settings: `command("sort", "-n").input(text).timeout(5s)`. No shell reads the arguments. It is
/// serializable, and can be run any number of times; see process and sandbox. Each setter returns a changed copy.
class command {
public:
    /// Describes no program, and is refused when run.
    command() = default;
    /// Takes the program and its arguments. A program without a slash is looked up in the command's PATH.
    template <command_argument... Arguments>
    explicit command(const Arguments&... arguments) {
        (append(arguments), ...);
    }

    /// Appends arguments.
    template <command_argument... Arguments>
    [[nodiscard]] command arguments(const Arguments&... more) const {
        command changed = *this;
        (changed.append(more), ...);
        return changed;
    }
    /// Sets an environment variable, or removes it with `std::nullopt`.
    [[nodiscard]] command variable(const std::string& name, std::optional<std::string> value) const;
    /// Leaves out all variables but those of `variable`. By default it has those of its image, or else those of its peer that do not
    /// start with COVEY_.
    [[nodiscard]] command without_inherited_variables() const;
    /// Sets the directory in which it starts.
    [[nodiscard]] command directory(std::string path) const;
    /// Sets its whole standard input. By default that is empty with `run`, and what `process::write` sends with `start`.
    [[nodiscard]] command input(std::string bytes) const;
    /// Chooses where its standard output or standard error goes. Both are captured by default. @{
    [[nodiscard]] command output(output_mode mode) const;
    [[nodiscard]] command errors(output_mode mode) const;
    /// @}
    /// Stops it when one of its captured streams that nobody reads exceeds this size, which is 16 MiB by default.
    [[nodiscard]] command max_output(std::uint64_t bytes) const;
    /// Stops it this long after its start. By default it has no limit.
    [[nodiscard]] command timeout(time_span limit) const;
    /// Sets the time from SIGTERM to SIGKILL when it is stopped, which is 2 seconds by default. Zero kills it at once.
    [[nodiscard]] command grace(time_span limit) const;
    /// Makes one more exit code count as a success for `run` and for streams, such as the 1 with which grep finds nothing.
    [[nodiscard]] command allow_exit_code(int code) const;
    /// Runs it in an image, which its peer builds first if needed. **This is no sandbox.** Needs bubblewrap.
    [[nodiscard]] command in(image environment) const;
    /// Makes a file or folder of the host visible and writable in the image, at the absolute path `inside` or else at its own path.
    [[nodiscard]] command share(const std::string& path, const std::string& inside = {}) const;

    /// For the library. @{
    const detail::processes::command_spec& spec() const noexcept { return m_spec; }
    detail::processes::command_spec& edit_spec() noexcept { return m_spec; }
    /// @}
    /// Writes or reads the description.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_spec);
    }

private:
    template <class T>
    void append(const T& argument) {
        if constexpr (detail::processes::word<T>) {
            m_spec.arguments.emplace_back(argument);
        } else {
            for (const auto& each : argument) append(each);
        }
    }
    template <class Field, class Value>
    command with(Field detail::processes::command_spec::* field, Value value) const {
        command changed = *this;
        changed.m_spec.*field = std::move(value);
        return changed;
    }

    detail::processes::command_spec m_spec;
};

}  // namespace covey
