#include <peerd/launch/tool.hpp>

#include <cerrno>
#include <stdexcept>

#include <poll.h>
#include <unistd.h>

namespace peerd {

namespace {

void read_tool_output(descriptor& from, std::string& to, std::size_t max_bytes) {
    char bytes[4096];
    const ssize_t n = from ? read(from.get(), bytes, sizeof bytes) : 0;
    if (n > 0 && to.size() < max_bytes) to.append(bytes, static_cast<std::size_t>(n));
    if (n == 0 || (n < 0 && errno != EAGAIN && errno != EINTR)) from.reset();
}

}  // namespace

std::string run_tool(std::vector<std::string> argv, const std::string& failure) {
    program what;
    what.argv = std::move(argv);
    what.environment = {"TAR_OPTIONS", "LD_PRELOAD"};
    return run_tool(std::move(what), failure, std::chrono::hours(1), nullptr);
}

std::string run_tool(program what, const std::string& failure, std::chrono::seconds limit, const std::atomic<bool>* is_cancelled) {
    using std::chrono::steady_clock;
    what.detached = true;
    std::string output;
    std::string errors;
    try {
        child tool(what);
        const steady_clock::time_point deadline = steady_clock::now() + limit;
        // A process that the tool leaves behind may keep the pipes open, so their end is not awaited.
        for (bool has_ended = false;; has_ended = has_ended || tool.reap()) {
            if (steady_clock::now() > deadline)
                throw std::runtime_error(failure + ": it did not end within " + std::to_string(limit.count()) + " s");
            if (is_cancelled != nullptr && *is_cancelled) throw std::runtime_error(failure + ": it was cancelled");
            pollfd fds[] = {{tool.out.get(), POLLIN, 0}, {tool.err.get(), POLLIN, 0}};
            const int wait_ms = tool.out || tool.err ? 100 : 1;
            if (poll(fds, 2, has_ended ? 0 : wait_ms) == 0 && has_ended) break;
            read_tool_output(tool.out, output, tool_output_bytes_max);
            read_tool_output(tool.err, errors, 1);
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
