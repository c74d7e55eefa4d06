#include <peerd/observe/screen.hpp>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <string_view>
#include <system_error>

#include <poll.h>
#include <sys/ioctl.h>
#include <sys/signalfd.h>
#include <termios.h>
#include <unistd.h>

namespace peerd {

namespace {

// What handlers of fatal signals need, which know no object.
termios saved_terminal;
volatile std::sig_atomic_t is_on = 0;

/// A page of its own, no cursor, and long lines are cut.
constexpr std::string_view begin_page = "\x1b[?1049h\x1b[?25l\x1b[?7l";
constexpr std::string_view end_page = "\x1b[?7h\x1b[?25h\x1b[?1049l";

void write_all(std::string_view text) noexcept {
    while (!text.empty()) {
        const ssize_t n = write(STDOUT_FILENO, text.data(), text.size());
        if (n < 0 && errno != EINTR && errno != EAGAIN) return;
        if (n > 0) text.remove_prefix(static_cast<std::size_t>(n));
    }
}

/// In the background the terminal belongs to others, and who sets it up is stopped.
bool is_in_front() noexcept { return tcgetpgrp(STDOUT_FILENO) == getpgrp(); }

/// Safe in a signal handler.
void leave() noexcept {
    if (is_on == 0) return;
    is_on = 0;
    if (!is_in_front()) return;
    write_all(end_page);
    tcsetattr(STDIN_FILENO, TCSANOW, &saved_terminal);
}

void enter() noexcept {
    termios raw = saved_terminal;
    // Ctrl-C and Ctrl-Z are signals still.
    raw.c_lflag &= ~static_cast<tcflag_t>(ICANON | ECHO);
    raw.c_cc[VMIN] = 1;
    raw.c_cc[VTIME] = 0;
    tcsetattr(STDIN_FILENO, TCSANOW, &raw);
    write_all(begin_page);
    is_on = 1;
}

constexpr int fatal[] = {SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGABRT};

void on_fatal(int number) {
    leave();
    // By its default action, once this has returned.
    std::signal(number, SIG_DFL);
    std::raise(number);
}

sigset_t heeded() noexcept {
    sigset_t set;
    sigemptyset(&set);
    for (const int number : {SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGTSTP, SIGCONT, SIGWINCH}) sigaddset(&set, number);
    return set;
}

/// Until somebody lets the process go on.
void suspend() noexcept {
    leave();
    sigset_t stop;
    sigemptyset(&stop);
    sigaddset(&stop, SIGTSTP);
    std::raise(SIGTSTP);
    pthread_sigmask(SIG_UNBLOCK, &stop, nullptr);
    pthread_sigmask(SIG_BLOCK, &stop, nullptr);
}

}  // namespace

screen::screen() : m_signals(-1), m_has_keys(isatty(STDIN_FILENO) != 0) {
    const sigset_t set = heeded();
    m_signals = signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
    if (m_signals < 0) throw std::system_error(errno, std::generic_category(), "signalfd");
    pthread_sigmask(SIG_BLOCK, &set, nullptr);
    if (m_has_keys) tcgetattr(STDIN_FILENO, &saved_terminal);
    for (const int number : fatal) std::signal(number, on_fatal);
}

screen::~screen() {
    leave();
    for (const int number : fatal) std::signal(number, SIG_DFL);
    ::close(m_signals);
}

void screen::close() noexcept {
    leave();
    // Whoever is impatient with what still has to end may interrupt it.
    const sigset_t set = heeded();
    pthread_sigmask(SIG_UNBLOCK, &set, nullptr);
}

screen::extent screen::size() const noexcept {
    winsize size{};
    if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0 || size.ws_row == 0 || size.ws_col == 0) return {24, 80};
    return {size.ws_row, size.ws_col};
}

void screen::show(const std::vector<std::string>& lines) {
    if (!is_in_front()) {
        is_on = 0;
        return;
    }
    if (is_on == 0) enter();
    const std::size_t rows = std::min(lines.size(), size().rows);
    // Each line replaces the one that is there, so that nothing flickers.
    std::string page = "\x1b[H";
    for (std::size_t i = 0; i < rows; ++i) page += (i == 0 ? "" : "\r\n") + lines[i] + "\x1b[K";
    page += "\x1b[J";
    write_all(page);
}

int screen::wait(std::chrono::milliseconds at_most) {
    pollfd of[] = {{m_signals, POLLIN, 0}, {m_has_keys && is_on != 0 ? STDIN_FILENO : -1, POLLIN, 0}};
    if (poll(of, 2, static_cast<int>(at_most.count())) <= 0) return nothing;
    signalfd_siginfo info;
    while (read(m_signals, &info, sizeof info) == static_cast<ssize_t>(sizeof info)) {
        switch (info.ssi_signo) {
            case SIGTSTP: suspend(); break;
            // Whoever was in front meanwhile has set the terminal up for itself.
            case SIGCONT: is_on = 0; break;
            case SIGWINCH: break;
            default: return end;
        }
    }
    if (of[1].revents == 0 || is_on == 0) return nothing;
    char keys[32];
    const ssize_t n = read(STDIN_FILENO, keys, sizeof keys);
    if (n <= 0 && errno != EINTR) m_has_keys = false;
    // Arrows and the like come as several characters.
    return n == 1 ? static_cast<unsigned char>(keys[0]) : nothing;
}

}  // namespace peerd
