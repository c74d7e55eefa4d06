#include <covey/core/simulated_system.hpp>
#include <covey/process/impl/io.hpp>
#include <covey/process/status.hpp>
#include <covey/sched/pool.hpp>
#include <covey/sched/use_task.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/scope.hpp>

#include <asio/posix/basic_stream_descriptor.hpp>

#include <fcntl.h>
#include <sys/mman.h>

#include <csignal>
#include <system_error>

// The agent's executable; see cmake/process.cmake.
extern "C" const char covey_agent_bytes[];
extern "C" const std::uint32_t covey_agent_size;

namespace covey::detail::processes {
namespace {

struct io_state {
    pool thread{pool_options{.threads = 1, .name = "covey-process"}};
    scope background{thread};
};

io_state& io() {
    static auto* const instance = new io_state;  // never destroyed, because commands may outlast main
    return *instance;
}

task<void> ignoring_errors(task<void> work) {
    try {
        co_await std::move(work);
    } catch (...) {}
}

/// Keeps a write to a closed pipe from killing the program. The signal stays pending for this thread alone.
void block_sigpipe() noexcept {
    sigset_t broken_pipe;
    ::sigemptyset(&broken_pipe);
    ::sigaddset(&broken_pipe, SIGPIPE);
    ::pthread_sigmask(SIG_BLOCK, &broken_pipe, nullptr);
}

}  // namespace

scheduler& io_thread() {
    refuse_if_simulated("run commands, sandboxes or Python, which are real processes");
    return io().thread;
}

void in_background(task<void> work) { io().background.spawn(ignoring_errors(std::move(work))); }

void throw_system_failure(const char* operation) {
    const int code = errno;
    throw process_error(std::string("cannot start a process: ") + operation + ": " + std::generic_category().message(code) +
                        (code == EMFILE ? "; run fewer at a time, or raise ulimit -n" : ""));
}

descriptor_pair socket_pair(int type) {
    std::array<int, 2> ends{};
    if (::socketpair(AF_UNIX, type | SOCK_CLOEXEC, 0, ends.data()) != 0) throw_system_failure("socketpair");
    return {descriptor(ends[0]), descriptor(ends[1])};
}

descriptor empty_memory_file(bool is_executable) {
    constexpr unsigned flags = MFD_CLOEXEC | MFD_ALLOW_SEALING;
    constexpr unsigned no_exec_seal = 8, exec = 16;  // of Linux 6.3, where some systems insist on one of them
    descriptor file(::memfd_create("covey-agent", flags | (is_executable ? exec : no_exec_seal)));
    if (!file && errno == EINVAL) file = descriptor(::memfd_create("covey-agent", flags));
    if (!file) throw_system_failure(errno == EACCES ? "memfd_create, which needs vm.memfd_noexec below 2" : "memfd_create");
    return file;
}

descriptor memory_file(std::string_view contents, bool is_executable) {
    descriptor file = empty_memory_file(is_executable);
    if (!util::write_all(file.get(), std::as_bytes(std::span(contents)), 0) ||
        ::fcntl(file.get(), F_ADD_SEALS, F_SEAL_WRITE | F_SEAL_GROW | F_SEAL_SHRINK | F_SEAL_SEAL) != 0)
        throw_system_failure("write");
    return file;
}

descriptor agent_file() {
    static const int file = memory_file({covey_agent_bytes, covey_agent_size}, true).release();
    descriptor copy(::fcntl(file, F_DUPFD_CLOEXEC, 4));
    if (!copy) throw_system_failure("dup");
    return copy;
}

struct async_file::watcher {
    using stream = asio::posix::basic_stream_descriptor<asio::io_context::executor_type>;
    stream events{io().thread.io()};
};

async_file::async_file() noexcept = default;
async_file::~async_file() { close(); }

void async_file::open(descriptor file) {
    ::fcntl(file.get(), F_SETFL, O_NONBLOCK);
    m_watcher = std::make_unique<watcher>();
    m_watcher->events.assign(file.get());
    m_file = std::move(file);
}

void async_file::close() noexcept {
    // Unlike closing, releasing leaves the epoll set also while a forked process has a copy.
    if (m_file) m_watcher->events.release();
    m_file.reset();
}

task<void> async_file::wait(bool for_writing) {
    const auto event = for_writing ? watcher::stream::wait_write : watcher::stream::wait_read;
    try {
        if (m_file) co_await m_watcher->events.async_wait(event, use_task);
    } catch (const std::system_error&) {
        close();
    }
}

reception async_file::read_now(std::string& to) const {
    std::array<char, 1 << 16> piece;  // NOLINT(cppcoreguidelines-pro-type-member-init): read fills it
    const ssize_t size = ::read(get(), piece.data(), piece.size());
    if (size <= 0) return size < 0 && (errno == EAGAIN || errno == EINTR) ? reception::none_yet : reception::closed;
    to.append(piece.data(), static_cast<std::size_t>(size));
    return reception::complete;
}

task<bool> async_file::write(std::string_view bytes) {
    block_sigpipe();
    while (m_file && !bytes.empty()) {
        const ssize_t size = ::write(get(), bytes.data(), bytes.size());
        if (size < 0 && errno != EAGAIN && errno != EINTR) break;
        if (size > 0) bytes.remove_prefix(static_cast<std::size_t>(size));
        if (!bytes.empty()) co_await wait(true);
    }
    co_return m_file&& bytes.empty();
}

task<std::optional<message>> async_file::receive() {
    message received;
    reception got = reception::none_yet;
    while ((got = receive_message(get(), received)) == reception::none_yet) co_await wait();
    if (got == reception::closed) co_return std::nullopt;
    co_return received;
}

}  // namespace covey::detail::processes
