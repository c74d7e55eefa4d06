#include <peerd/tool.hpp>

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
    using std::chrono::steady_clock;
    program what;
    what.argv = std::move(argv);
    what.environment = {"TAR_OPTIONS", "LD_PRELOAD"};
    what.detached = true;
    std::string output;
    std::string errors;
    try {
        child tool(what);
        const steady_clock::time_point deadline = steady_clock::now() + std::chrono::hours(1);
        while (tool.out || tool.err || !tool.reap()) {
            if (steady_clock::now() > deadline) throw std::runtime_error(failure + ": " + what.argv[0] + " did not end within an hour");
            pollfd fds[] = {{tool.out.get(), POLLIN, 0}, {tool.err.get(), POLLIN, 0}};
            poll(fds, 2, tool.out || tool.err ? 1000 : 1);
            read_tool_output(tool.out, output, std::size_t{1} << 20);
            read_tool_output(tool.err, errors, 1);
        }
        if (tool.status() == 0) return output;
        errors.erase(errors.find_last_not_of('\n') + 1);
        throw std::runtime_error(failure + ": " + (errors.empty() ? describe_status(tool.status()) : errors));
    } catch (const start_failure&) {
        throw std::runtime_error(failure + ": cannot run " + what.argv[0] + "; install it");
    }
}

}  // namespace peerd
