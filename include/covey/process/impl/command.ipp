#include <covey/call/exception.hpp>
#include <covey/process/command.hpp>
#include <covey/process/status.hpp>

#include <cstring>

template struct covey::expose_exception<covey::process_error>;
template struct covey::expose_exception<covey::command_failed>;
template struct covey::expose_exception<covey::sandbox_error>;
template struct covey::expose_exception<covey::image_error>;

namespace covey {

std::string exit_status::describe() const {
    switch (reason) {
        case end_reason::finished: break;
        case end_reason::stopped: return "it was stopped";
        case end_reason::timed_out: return "it exceeded its time limit";
        case end_reason::too_much_output: return "it exceeded max_output; raise that, read a stream, or discard the output";
        case end_reason::out_of_memory: return "the sandbox ran out of memory; raise memory_mib";
    }
    if (signal != 0) return "signal " + std::to_string(signal) + " (" + ::strsignal(signal) + ")";
    return "exit code " + std::to_string(code);
}

command command::variable(const std::string& name, std::optional<std::string> value) const {
    command changed = *this;
    changed.m_spec.variables[name] = std::move(value);
    return changed;
}

command command::share(const std::string& path, const std::string& inside) const {
    command changed = *this;
    changed.m_spec.shared[inside.empty() ? path : inside] = path;
    return changed;
}

command command::allow_exit_code(int code) const {
    command changed = *this;
    changed.m_spec.allowed_codes.push_back(code);
    return changed;
}

command command::without_inherited_variables() const { return with(&detail::processes::command_spec::inherits_variables, false); }
command command::directory(std::string path) const { return with(&detail::processes::command_spec::directory, std::move(path)); }
command command::input(std::string bytes) const { return with(&detail::processes::command_spec::input, std::move(bytes)); }
command command::output(output_mode mode) const { return with(&detail::processes::command_spec::output, mode); }
command command::errors(output_mode mode) const { return with(&detail::processes::command_spec::errors, mode); }
command command::max_output(std::uint64_t bytes) const { return with(&detail::processes::command_spec::max_output, bytes); }
command command::timeout(time_span limit) const { return with(&detail::processes::command_spec::timeout, duration(limit)); }
command command::grace(time_span limit) const { return with(&detail::processes::command_spec::grace, duration(limit)); }
command command::in(image environment) const { return with(&detail::processes::command_spec::environment, std::move(environment)); }

}  // namespace covey
