#include <peerd/attach/terminal_client.hpp>

#include <peerd/common/services.hpp>

#include <covey/sched/blocking.hpp>
#include <covey/task/when_any.hpp>

#include <array>
#include <cerrno>
#include <cstring>

#include <fcntl.h>
#include <sys/ioctl.h>
#include <sys/signalfd.h>
#include <termios.h>

namespace peerd {

namespace {

sigset_t signal_set(std::initializer_list<int> numbers) {
    sigset_t all;
    sigemptyset(&all);
    for (const int each : numbers) sigaddset(&all, each);
    return all;
}

sigset_t ending_signals() {
    struct sigaction hangup{};
    const bool is_under_nohup = sigaction(SIGHUP, nullptr, &hangup) == 0 && hangup.sa_handler == SIG_IGN;
    return is_under_nohup ? signal_set({SIGINT, SIGTERM}) : signal_set({SIGINT, SIGTERM, SIGHUP});
}

descriptor open_signals(const sigset_t& which) {
    descriptor file(signalfd(-1, &which, SFD_CLOEXEC | SFD_NONBLOCK));
    if (!file) throw_errno("signalfd");
    return file;
}

/// Writes to a descriptor that others share, so it may be blocking or not.
bool write_shared(int file, std::string_view bytes) {
    while (!bytes.empty()) {
        const ssize_t size = write(file, bytes.data(), bytes.size());
        if (size < 0 && errno != EINTR && errno != EAGAIN) return false;
        pollfd room{file, POLLOUT, 0};
        if (size < 0) poll(&room, 1, -1);
        bytes.remove_prefix(static_cast<std::size_t>(std::max<ssize_t>(size, 0)));
    }
    return true;
}

class raw_terminal {
public:
    raw_terminal() : m_is_raw(tcgetattr(STDIN_FILENO, &m_before) == 0) {
        termios raw = m_before;
        cfmakeraw(&raw);
        if (m_is_raw) tcsetattr(STDIN_FILENO, TCSADRAIN, &raw);
    }
    raw_terminal(const raw_terminal&) = delete;
    raw_terminal& operator=(const raw_terminal&) = delete;
    ~raw_terminal() {
        if (m_is_raw) tcsetattr(STDIN_FILENO, TCSADRAIN, &m_before);
    }

private:
    termios m_before{};
    const bool m_is_raw;
};

class standard_streams final : public channel_end {
public:
    /// The standard input cannot be made non-blocking, so a thread copies it.
    explicit standard_streams(bool has_terminal) : m_has_terminal(has_terminal), m_resizes(open_signals(signal_set({SIGWINCH}))) {
        pipe_ends ends = make_pipe();
        fcntl(ends.read.get(), F_SETFL, O_NONBLOCK);
        m_input = std::move(ends.read);
        start_without_signals([to = std::make_shared<descriptor>(std::move(ends.write)), error = m_input_error] {
            std::array<char, 65536> bytes{};
            for (ssize_t size = 1; size != 0;) {
                pollfd input{STDIN_FILENO, POLLIN, 0};
                poll(&input, 1, -1);
                size = ::read(STDIN_FILENO, bytes.data(), bytes.size());
                if (size < 0 && errno != EINTR && errno != EAGAIN) return error->store(errno);
                if (size > 0 && !write_shared(to->get(), {bytes.data(), static_cast<std::size_t>(size)})) return;
            }
        }).detach();
    }

    const std::optional<channel_item>& end() const noexcept { return m_end; }

    covey::task<std::optional<channel_item>> read() override {
        for (;;) {
            if (read_now(m_resizes.get())) co_return channel_item{channel_item::type::resize, terminal_size()};
            std::optional<std::string> bytes = m_input ? read_now(m_input.get()) : std::nullopt;
            if (bytes && !bytes->empty()) co_return channel_item{channel_item::type::data, 0, std::move(*bytes)};
            if (bytes) co_return end_input();
            co_await wait_until_ready({{m_input.get(), POLLIN, 0}, {m_resizes.get(), POLLIN, 0}});
        }
    }

    covey::task<void> write(channel_item item) override {
        if (item.kind == channel_item::type::exited) m_end = item;
        if (item.kind != channel_item::type::data && item.kind != channel_item::type::errors) co_return;
        const int file = item.kind == channel_item::type::data ? STDOUT_FILENO : STDERR_FILENO;
        if (!co_await covey::blocking([&] { return write_shared(file, item.text); })) throw std::runtime_error("cannot write the output");
    }

private:
    channel_item end_input() {
        m_input.reset();
        if (const int error = *m_input_error; error != 0 && error != EBADF)
            throw std::system_error(error, std::generic_category(), "cannot read the standard input");
        // A terminal has a key for that.
        return m_has_terminal ? channel_item{channel_item::type::data, 0, "\004"} : channel_item{channel_item::type::end};
    }

    const bool m_has_terminal;
    const descriptor m_resizes;
    const std::shared_ptr<std::atomic<int>> m_input_error = std::make_shared<std::atomic<int>>(0);
    descriptor m_input;
    std::optional<channel_item> m_end;
};

covey::task<void> throw_on_signal(int signals) {
    const std::string bytes = co_await read_next(signals);
    signalfd_siginfo info{};
    std::memcpy(&info, bytes.data(), std::min(bytes.size(), sizeof info));
    throw start_failure{info.ssi_signo == SIGINT ? "interrupted" : "asked to end", 128 + static_cast<int>(info.ssi_signo)};
}

covey::task<void> join_until_signal(std::unique_ptr<remote_channel> channel, std::shared_ptr<channel_end> streams, int signals) {
    co_await covey::when_any(join_channel(std::move(channel), std::move(streams)), throw_on_signal(signals));
}

}  // namespace

std::uint64_t terminal_size() {
    winsize size{};
    const bool is_known = ioctl(STDIN_FILENO, TIOCGWINSZ, &size) == 0 || ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0;
    return is_known ? (std::uint64_t{size.ws_row} << 16) + size.ws_col : 0;
}

std::string terminal_name() {
    const char* const name = std::getenv("TERM");
    return name != nullptr && *name != '\0' ? name : "xterm";
}

void block_terminal_signals(bool only_resizes) {
    const sigset_t resizes = signal_set({SIGWINCH}), ending = ending_signals();
    pthread_sigmask(SIG_BLOCK, &resizes, nullptr);
    pthread_sigmask(only_resizes ? SIG_UNBLOCK : SIG_BLOCK, &ending, nullptr);
}

std::optional<channel_item> use_channel(observer& looking, std::unique_ptr<remote_channel> channel, bool has_terminal) {
    provide(looking.self().services(), looking.self());  // for reconnecting
    block_terminal_signals(false);
    const std::unique_ptr<observer, void (*)(observer*)> unblock(&looking, [](observer*) { block_terminal_signals(true); });
    const descriptor signals = open_signals(ending_signals());
    std::optional<raw_terminal> raw;
    if (has_terminal) raw.emplace();
    const auto streams = std::make_shared<standard_streams>(has_terminal);
    looking.self().run(join_until_signal(std::move(channel), streams, signals.get()));
    return streams->end();
}

}  // namespace peerd
