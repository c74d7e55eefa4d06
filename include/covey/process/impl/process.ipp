#include <covey/process/impl/link.hpp>
#include <covey/task/semaphore.hpp>
#include <covey/task/timeout.hpp>
#include <covey/util/text.hpp>

#include <sys/resource.h>

#include <algorithm>
#include <csignal>

namespace covey::detail::processes {
namespace {

class local_link final : public link {
public:
    local_link(std::shared_ptr<child> running, std::string name, std::uint64_t max_output)
        : link(std::move(name), max_output), m_child(std::move(running)) {}
    ~local_link() override { kill_in_background(std::move(m_child)); }

    task<bool> write(std::string bytes, bool is_last) override { return on_io_thread(m_child->write(std::move(bytes), is_last)); }
    task<std::string> read(bool from_errors) override { return on_io_thread(m_child->read(from_errors)); }
    task<void> require_complete(bool /*from_errors*/) override { return on_io_thread(m_child->require_complete()); }
    task<void> signal(int number) override { return on_io_thread(m_child->signal(number)); }
    task<command_result> end(ending how) override {
        if (how == ending::finish) co_return co_await on_io_thread(m_child->finish());
        task<exit_status> waiting = how == ending::stop ? m_child->stop() : m_child->wait();
        command_result result;
        result.status = co_await on_io_thread(std::move(waiting));
        co_return result;
    }

private:
    std::shared_ptr<child> m_child;
};

task<exit_status> status_after(std::shared_ptr<link> running, ending how) { co_return (co_await running->end(how)).status; }

task<void> stop_quietly(std::shared_ptr<link> running) {
    try {
        co_await running->end(ending::stop);
    } catch (const std::exception&) {}  // its peer is lost, and with it the command
}

/// A command's share of the limit of open files, of which it keeps up to five.
class run_permit {
public:
    run_permit() = default;
    run_permit(const run_permit&) = delete;
    run_permit& operator=(const run_permit&) = delete;
    ~run_permit() {
        if (m_taken != 0) shares().release(m_taken);
    }

    task<void> acquire() {
        rlimit files{};
        ::getrlimit(RLIMIT_NOFILE, &files);
        const std::size_t share = (all_shares - 1) / std::clamp<rlim_t>(files.rlim_cur / 8, 1, 1024) + 1;
        co_await shares().acquire(share);
        m_taken = share;
    }

private:
    static constexpr std::size_t all_shares = 1 << 20;
    static semaphore& shares() {
        static auto* const instance = new semaphore(all_shares);
        return *instance;
    }

    std::size_t m_taken = 0;
};

/// Returns nothing if the reader is stopped first.
task<std::optional<std::string>> read_unless_stopped(link* running, bool from_errors, stream_end end) {
    try {
        std::string piece = co_await running->read(from_errors);
        if (piece.empty() && end == stream_end::checked) co_await running->require_complete(from_errors);
        co_return piece;
    } catch (const stopped&) {
        co_return std::nullopt;
    }
}

stream<std::string> pieces_of(std::shared_ptr<link> running, bool from_errors, stream_end end) {
    for (;;) {
        std::optional<std::string> piece = co_await read_unless_stopped(running.get(), from_errors, end);
        if (!piece) {
            co_yield stopped{};
            continue;
        }
        if (piece->empty()) break;
        co_yield std::move(*piece);
    }
}

stream<std::string> lines_of(std::shared_ptr<link> running, stream_end how) {
    std::string line;
    for (;;) {
        const std::optional<std::string> read = co_await read_unless_stopped(running.get(), false, how);
        if (!read) {
            co_yield stopped{};
            continue;
        }
        const std::string& piece = *read;
        if (piece.empty()) break;
        for (std::size_t at = 0; at < piece.size();) {
            const std::size_t end = std::min(piece.find('\n', at), piece.size());
            line.append(piece, at, end - at);
            at = end + 1;
            if (line.size() > running->max_output())
                throw process_error("a line of " + running->name() + " exceeds max_output; raise that, or read output()");
            if (end == piece.size()) break;
            co_yield std::move(line);
            line.clear();
        }
    }
    if (!line.empty()) co_yield std::move(line);
}

// These keep their first argument alive.
task<void> kill_child(std::shared_ptr<child> running) { co_await running->kill(); }
task<bool> write_to(std::shared_ptr<link> running, std::string bytes) { co_return co_await running->write(std::move(bytes), false); }
task<void> close_input_of(std::shared_ptr<link> running) { co_await running->write(std::string(), true); }
task<command_result> result_of(std::shared_ptr<link> running) { co_return co_await running->end(ending::finish); }
task<void> send_signal(std::shared_ptr<link> running, int number) {
    if (number <= 0 || number >= NSIG) throw error(errc::bad_argument, "process::signal: " + std::to_string(number) + " is no signal");
    co_await running->signal(number);
}

}  // namespace

std::string name_of(const command_spec& spec) { return spec.arguments.empty() ? "" : util::printable(spec.arguments.front(), 200); }

task<std::shared_ptr<link>> start_here(child_order what, std::shared_ptr<child>* started) {
    std::string name = util::printable(what.wanted.arguments.front(), 200);
    const std::uint64_t max_output = what.spec.max_output;
    std::shared_ptr<child> running = co_await on_io_thread(child::start(std::move(what)));
    if (started != nullptr) *started = running;
    co_return std::make_shared<local_link>(std::move(running), std::move(name), max_output);
}

void kill_in_background(std::shared_ptr<child> running) { in_background(kill_child(std::move(running))); }

task<command_result> run_to_end(std::shared_ptr<link> running) {
    std::exception_ptr failure;
    try {
        co_return co_await running->end(ending::finish);
    } catch (...) {
        failure = std::current_exception();
    }
    co_await shield(stop_quietly(running));
    std::rethrow_exception(failure);
}

task<command_result> require_success(success_rule rule, task<command_result> running) {
    command_result result = co_await std::move(running);
    rule.check(result.status, result.errors.empty() ? result.output : result.errors);
    co_return result;
}

}  // namespace covey::detail::processes

namespace covey {

task<command_result> process::run(command what) {
    detail::processes::success_rule rule(what.spec());
    return detail::processes::require_success(std::move(rule), try_run(std::move(what)));
}

task<command_result> process::try_run(command what) {
    using namespace detail::processes;
    child_order prepared = co_await prepare_launch(what.spec());
    run_permit permit;
    co_await permit.acquire();
    co_return co_await run_to_end(co_await start_here(std::move(prepared)));
}

task<process> process::start(command what) {
    using namespace detail::processes;
    child_order prepared = co_await prepare_launch(what.spec());
    prepared.has_open_input = true;
    co_return process(co_await start_here(std::move(prepared)));
}

const std::shared_ptr<detail::processes::link>& process::link() const {
    if (m_link == nullptr) throw error(errc::bad_argument, "empty process handle: it was moved from");
    return m_link;
}

task<bool> process::write(std::string bytes) const { return detail::processes::write_to(link(), std::move(bytes)); }
task<void> process::close_input() const { return detail::processes::close_input_of(link()); }
stream<std::string> process::output(stream_end end) const { return detail::processes::pieces_of(link(), false, end); }
stream<std::string> process::errors(stream_end end) const { return detail::processes::pieces_of(link(), true, end); }
stream<std::string> process::lines(stream_end end) const { return detail::processes::lines_of(link(), end); }
task<exit_status> process::wait() const { return detail::processes::status_after(link(), detail::processes::ending::wait); }
task<exit_status> process::stop() const { return detail::processes::status_after(link(), detail::processes::ending::stop); }
task<command_result> process::finish() const { return detail::processes::result_of(link()); }
task<void> process::signal(int number) const { return detail::processes::send_signal(link(), number); }

}  // namespace covey
