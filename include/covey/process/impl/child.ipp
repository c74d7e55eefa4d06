#include <covey/process/impl/child.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/scope.hpp>
#include <covey/task/timeout.hpp>
#include <covey/util/backoff.hpp>
#include <covey/util/text.hpp>
#include <covey/util/tool.hpp>

#include <fcntl.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>

#include <algorithm>
#include <csignal>

namespace covey::detail::processes {
namespace {

constexpr std::size_t max_read_ahead = 256 << 10;
constexpr duration max_grace = std::chrono::hours(24);
/// Longer than a keeper waits after SIGKILL.
constexpr duration keeper_timeout = std::chrono::seconds(15);

void require_argument(bool holds, const char* rule) {
    if (!holds) throw error(errc::bad_argument, std::string("cannot run the command: ") + rule);
}

bool is_text(const std::string& text) { return text.find('\0') == std::string::npos; }

descriptor opened(int file) {
    if (file < 0) throw_system_failure("open");
    return descriptor(file);
}

/// Returns the command's end.
descriptor open_pipe(async_file& own, bool is_input) {
    std::array<int, 2> ends{};
    if (::pipe2(ends.data(), O_CLOEXEC) != 0) throw_system_failure("pipe");
    descriptor other(ends[is_input ? 0 : 1]);
    ::fchmod(other.get(), 0666);  // a sandbox's user may open it again as /dev/stdout
    own.open(descriptor(ends[is_input ? 1 : 0]));
    return other;
}

}  // namespace

void check(const command_spec& spec) {
    require_argument(!spec.arguments.empty() && !spec.arguments.front().empty(), "it names no program");
    require_argument(std::all_of(spec.arguments.begin(), spec.arguments.end(), is_text) && is_text(spec.directory),
                     "an argument or path has a zero byte; pass binary data as input");
    require_argument(spec.output != output_mode::merge, "output_mode::merge is for errors()");
    require_argument(spec.grace >= duration::zero() && spec.grace <= max_grace, "grace must be between zero and a day");
    for (const auto& [name, value] : spec.variables) {
        require_argument(!name.empty() && name.find('=') == std::string::npos && is_text(name + value.value_or("")),
                         "a variable's name is empty or has '=', or it has a zero byte");
    }
    for (const auto& [inside, outside] : spec.shared) {
        require_argument(!outside.empty() && is_text(inside + outside), "share() needs a path without a zero byte");
        require_argument(inside == outside || (inside.starts_with('/') && !spec.environment.base().empty()),
                         "share() can give a file another path only in an image with a base, and that path must be absolute");
    }
}

std::string error_tail(std::string_view errors) {
    constexpr std::size_t max_bytes = 2000;
    errors = errors.substr(0, errors.find_last_not_of("\r\n ") + 1);
    std::string tail = errors.size() > max_bytes ? "..." : "";
    errors.remove_prefix(errors.size() - std::min(errors.size(), max_bytes));
    for (std::size_t end = 0; (end = errors.find('\n')) != std::string_view::npos; errors.remove_prefix(end + 1))
        tail += util::printable(errors.substr(0, end)) + "\n";
    return tail + util::printable(errors);
}

void success_rule::check(const exit_status& status, std::string_view printed) const {
    const bool has_exited = status.reason == end_reason::finished && status.signal == 0;
    if (status.ok() || (has_exited && std::ranges::count(allowed_codes, status.code) != 0)) return;
    const std::string tail = error_tail(printed);
    throw command_failed(name + " failed: " + status.describe() + (tail.empty() ? "" : "\n" + tail), status);
}

task<std::shared_ptr<child>> child::start(child_order what) {
    const auto self = std::make_shared<child>();
    std::optional<std::string> input = std::exchange(what.spec.input, std::nullopt);
    what.has_open_input = what.has_open_input || input;
    self->m_limits = what.spec;
    self->m_name = util::printable(what.wanted.arguments.front(), 200);
    self->m_sandbox = what.sandbox;
    self->m_outputs[0].has_reader = what.has_output_reader;
    self->m_holds = std::move(what.holds);
    std::vector<descriptor> descriptors = self->open_descriptors(what);
    if (what.sandbox != nullptr) {
        co_await what.sandbox->send(message{.type = message_type::run}, std::move(descriptors));
    } else {
        self->spawn_agent(std::move(what.wrapper), descriptors);
    }
    descriptors.clear();
    in_background(supervise(self, std::move(input)));
    bool is_cancelled = false;
    try {
        while (!self->m_has_started && !self->m_has_ended) co_await self->m_changed.wait();
    } catch (const stopped&) {
        is_cancelled = true;
    }
    if (is_cancelled) {
        co_await shield(self->kill());
        throw stopped{};
    }
    if (!self->m_failure.empty()) throw process_error("cannot start " + self->m_name + ": " + self->m_failure);
    co_return self;
}

std::vector<descriptor> child::open_descriptors(child_order& what) {
    const auto null = [] { return opened(::open("/dev/null", O_RDWR | O_CLOEXEC)); };
    std::vector<descriptor> all;
    descriptor_pair channel = socket_pair(SOCK_SEQPACKET);
    m_channel.open(std::move(channel.own));
    all.push_back(std::move(channel.other));
    all.push_back(memory_file(what.wanted.encode()));
    all.push_back(what.input ? std::move(what.input) : what.has_open_input ? open_pipe(m_input, true) : null());
    for (const int number : {STDOUT_FILENO, STDERR_FILENO}) {
        const output_mode mode = number == STDOUT_FILENO ? what.spec.output : what.spec.errors;
        if (mode == output_mode::capture) {
            all.push_back(open_pipe(m_outputs[number == STDOUT_FILENO ? 0 : 1].pipe, false));
        } else if (mode == output_mode::inherit || mode == output_mode::merge) {
            all.push_back(opened(::fcntl(mode == output_mode::merge ? all.back().get() : number, F_DUPFD_CLOEXEC, 3)));
        } else {
            all.push_back(null());
        }
    }
    for (descriptor& each : what.inherited) all.push_back(std::move(each));
    return all;
}

void child::spawn_agent(std::vector<std::string> wrapper, const std::vector<descriptor>& descriptors) {
    const descriptor_pair control = socket_pair(SOCK_SEQPACKET);
    if (!send_message(control.own.get(), {.type = message_type::run}, descriptors)) throw_system_failure("sendmsg");
    const bool is_wrapped = !wrapper.empty();
    if (is_wrapped) m_wrapper_errors = opened(::memfd_create("covey-errors", MFD_CLOEXEC));
    const descriptor agent = agent_file();
    wrapper.insert(wrapper.end(), {is_wrapped ? agent_path : "covey-agent", "keep"});
    const int pid =
        util::spawn(is_wrapped ? wrapper[0] : agent_path, wrapper, {}, {control.other.get(), -1, m_wrapper_errors.get(), agent.get()});
    if (pid < 0) throw_system_failure(errno == ENOENT ? "posix_spawn, which needs /proc" : "posix_spawn");
    m_agent = pid;
}

task<void> child::supervise(std::shared_ptr<child> self, std::optional<std::string> input) {
    scope helpers;
    for (captured& each : self->m_outputs) helpers.spawn(self->pump(&each));
    helpers.spawn(self->enforce_limits());
    // This takes the lock before `start` returns, so `finish` cannot close the input first.
    if (input) helpers.spawn(self->write(std::move(*input), true));
    const std::optional<message> report = co_await self->await_report();
    helpers.request_stop();
    try {
        co_await helpers.join();
    } catch (const std::bad_alloc&) {
        self->m_status.reason = end_reason::too_much_output;
    }
    co_await self->conclude(report);
    co_await self->reap_agent();
}

task<std::optional<message>> child::await_report() {
    std::optional<message> next = co_await m_channel.receive();
    if (!next || next->type != message_type::started) co_return next;
    m_has_started = true;
    notify();
    co_return co_await m_channel.receive();
}

task<void> child::conclude(std::optional<message> report) {
    for (captured& each : m_outputs) {
        // Only what is there now, because a sandbox's background process may keep writing.
        int waiting = 0;
        if (each.pipe) ::ioctl(each.pipe.get(), FIONREAD, &waiting);
        const std::size_t end = each.unread.size() + static_cast<std::size_t>(waiting);
        while (each.unread.size() < end && take_output(each)) {}
        pollfd writers{each.pipe.get(), POLLIN, 0};
        if (m_sandbox != nullptr && each.pipe && (::poll(&writers, 1, 0) <= 0 || (writers.revents & POLLHUP) == 0))
            in_background(discard_output(m_sandbox, descriptor(::fcntl(each.pipe.get(), F_DUPFD_CLOEXEC, 3))));
        each.pipe.close();
    }
    m_input.close();
    m_channel.close();

    const bool is_reported = report && report->type == message_type::ended;
    const int status = is_reported ? static_cast<int>(report->values[0]) : SIGKILL;
    m_status.signal = WIFSIGNALED(status) ? WTERMSIG(status) : 0;
    m_status.code = WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
    if (report && report->type == message_type::failed && !m_has_started) {
        m_failure = report->text().empty() ? "no cause was given" : util::printable(report->text());
    } else if (m_sandbox != nullptr) {
        // Without its keeper the command's limits cannot be enforced, so the sandbox must end.
        if (!is_reported || (m_status.signal == SIGKILL && m_sandbox->is_out_of_memory())) {
            const end_reason why = co_await m_sandbox->stop();
            if (m_status.reason == end_reason::finished) m_status.reason = why;
        }
    } else if (!is_reported) {
        if (m_stopping.is_set()) ::kill(m_agent, SIGKILL);
        std::string text(2000, '\0');
        text.resize(static_cast<std::size_t>(std::max<ssize_t>(::pread(m_wrapper_errors.get(), text.data(), text.size(), 0), 0)));
        if (!m_has_started) m_failure = text.empty() ? "its agent ended" : error_tail(text);
    } else if (report->values[1] != 0) {
        m_status.reason = end_reason::out_of_memory;
    }
    m_wrapper_errors.reset();
    m_holds.clear();
    m_has_ended = true;
    notify();
}

/// A background process would die of its next write if nobody read the pipe. The sandbox does that, at its own cost.
task<void> child::discard_output(std::shared_ptr<enclosure> sandbox, descriptor pipe) {
    std::vector<descriptor> pipes;
    pipes.push_back(std::move(pipe));
    co_await sandbox->send(message{.type = message_type::discard}, std::move(pipes));
}

task<void> child::reap_agent() {
    constexpr util::backoff pauses{std::chrono::milliseconds(1), std::chrono::seconds(10)};
    for (std::uint64_t i = 0; m_agent != 0 && i < 100 && ::waitpid(m_agent, nullptr, WNOHANG) == 0; ++i)
        co_await schedule_after(pauses.at(i));
}

task<void> child::pump(captured* from) {
    while (from->pipe) {
        if (from->has_reader && from->unread.size() >= max_read_ahead) {
            co_await m_changed.wait();
        } else {
            co_await from->pipe.wait();
            take_output(*from);
        }
    }
}

/// Returns false if there was nothing.
bool child::take_output(captured& from) {
    const reception got = from.pipe.read_now(from.unread);
    if (got == reception::closed) from.pipe.close();
    if (!from.has_reader && from.unread.size() > m_limits.max_output) {
        from.unread.resize(m_limits.max_output);
        from.pipe.close();
        request_stop(end_reason::too_much_output);
    }
    notify();
    return got == reception::complete;
}

task<void> child::enforce_limits() {
    try {
        co_await timeout(m_stopping.wait(), m_limits.timeout.value_or(duration::max()));
    } catch (const error&) {
        request_stop(end_reason::timed_out);
    }
    co_await schedule_after(m_limits.grace + keeper_timeout);
    m_channel.close();
}

void child::notify() noexcept {
    m_changed.set();
    m_changed.reset();
}

task<bool> child::write(std::string bytes, bool is_last) {
    const async_mutex::guard turn = co_await m_writing.lock();
    const bool is_written = co_await m_input.write(bytes);
    if (is_last) m_input.close();
    co_return is_written;
}

task<std::string> child::read(bool from_errors) {
    captured& from = m_outputs[from_errors ? 1 : 0];
    from.has_reader = true;
    while (from.unread.empty() && from.pipe) co_await m_changed.wait();
    notify();
    co_return std::exchange(from.unread, {});
}

task<exit_status> child::wait() {
    while (!m_has_ended) co_await m_changed.wait();
    co_return m_status;
}

task<void> child::require_complete() {
    const exit_status status = co_await wait();
    if (status.reason == end_reason::stopped && m_stopping.is_set()) co_return;
    success_rule rule(m_limits);
    rule.name = m_name;
    rule.check(status, m_outputs[1].unread);
}

task<command_result> child::finish() {
    for (captured& each : m_outputs) each.has_reader = false;
    notify();
    co_await write(std::string(), true);
    command_result result;
    result.status = co_await wait();
    result.output = std::exchange(m_outputs[0].unread, {});
    result.errors = std::exchange(m_outputs[1].unread, {});
    co_return result;
}

task<void> child::signal(int number) {
    const message request{.type = message_type::signal, .values = {static_cast<std::uint32_t>(number)}};
    while (m_channel && !send_message(m_channel.get(), request) && errno == EAGAIN) co_await m_channel.wait(true);
}

void child::request_stop(end_reason why) {
    if (!m_channel || m_stopping.is_set()) return;
    m_status.reason = why;
    m_stopping.set();
    if (!send_message(m_channel.get(), {.type = message_type::stop})) ::shutdown(m_channel.get(), SHUT_WR);
}

task<exit_status> child::stop() {
    request_stop(end_reason::stopped);
    co_return co_await wait();
}

task<void> child::kill() {
    if (m_channel) ::shutdown(m_channel.get(), SHUT_WR);
    co_await stop();
}

}  // namespace covey::detail::processes
