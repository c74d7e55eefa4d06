#include <peerd/launch/tool.hpp>

#include <peerd/launch/process_group.hpp>

#include <stdexcept>

namespace peerd {

std::string run_tool(std::vector<std::string> argv, const std::string& failure) {
    program what;
    what.argv = std::move(argv);
    what.environment = {"TAR_OPTIONS", "LD_PRELOAD"};
    return run_tool(std::move(what), failure, std::chrono::hours(1), nullptr);
}

std::string run_tool(program what, const std::string& failure, std::chrono::seconds limit, const std::atomic<bool>* is_cancelled) {
    using std::chrono::steady_clock;
    what.detached = what.may_daemonize = true;
    std::string output;
    std::string errors;
    try {
        process_group tool(what);
        const steady_clock::time_point deadline = steady_clock::now() + limit;
        while (!tool.has_ended()) {
            if (steady_clock::now() > deadline)
                throw std::runtime_error(failure + ": it did not end within " + std::to_string(limit.count()) + " s");
            if (is_cancelled != nullptr && *is_cancelled) throw std::runtime_error(failure + ": it was cancelled");
            std::vector<pollfd> fds;
            poll_until(fds, std::min(tool.watch(fds), steady_clock::now() + std::chrono::milliseconds(100)));
            tool.update();
            tool.read_output(false, [&](std::string_view bytes) { output += bytes.substr(0, tool_output_bytes_max - output.size()); });
            tool.read_output(true, [&](std::string_view bytes) { errors += bytes.substr(0, 4096 - errors.size()); });
        }
        if (tool.status() == 0) return output;
        errors.erase(errors.find_last_not_of('\n') + 1);
        throw std::runtime_error(failure + ": " + (errors.empty() ? describe_status(tool.status()) : errors));
    } catch (const start_failure& e) {
        if (what.argv[0].find('/') != std::string::npos) throw std::runtime_error(failure + ": " + e.what);
        throw std::runtime_error(failure + ": cannot run " + what.argv[0] + "; install it");
    }
}

}  // namespace peerd
