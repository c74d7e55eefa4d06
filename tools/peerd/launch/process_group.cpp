#include <peerd/launch/process_group.hpp>

#include <peerd/launch/process_table.hpp>

#include <algorithm>
#include <array>
#include <cerrno>
#include <charconv>
#include <climits>
#include <cstring>
#include <fstream>
#include <random>
#include <thread>

#include <sys/prctl.h>
#include <sys/resource.h>

namespace peerd {

namespace {

/// `waitid` also reports a child that a thread of this process holds still with ptrace.
bool is_end_of_child(const siginfo_t& found) noexcept {
    return found.si_pid != 0 && (found.si_code == CLD_EXITED || found.si_code == CLD_KILLED || found.si_code == CLD_DUMPED);
}

// Descendants are recognized by a mark in their soft RLIMIT_LOCKS. Linux does not enforce that limit, and it is inherited through fork,
// exec, setsid and a cleared environment. The low bits are the leader's pid, and the others identify the launcher.
constexpr int mark_pid_bits = 22;

/// It allocates nothing.
std::uint64_t read_mark_of(pid_t pid) noexcept {
    constexpr const char* label = "Max file locks";
    constexpr std::string_view file_name = "/limits";
    std::array<char, 32> path{"/proc/"};
    file_name.copy(std::to_chars(path.data() + std::strlen(path.data()), &path.at(20), pid).ptr, file_name.size());
    std::array<char, 4096> text{};
    const descriptor file(open(path.data(), O_RDONLY | O_CLOEXEC));
    const char* const line = read(file.get(), text.data(), text.size() - 1) > 0 ? std::strstr(text.data(), label) : nullptr;
    const std::uint64_t mark = line != nullptr ? std::strtoull(line + std::strlen(label), nullptr, 10) : 0;
    return mark != 0 ? mark : RLIM_INFINITY;
}

/// Confined processes are another user's, whose limits root in a container may only read as text.
std::uint64_t mark_of(pid_t pid) noexcept {
    rlimit limit{};
    if (prlimit(pid, RLIMIT_LOCKS, nullptr, &limit) == 0) return limit.rlim_cur;
    return errno == EPERM && geteuid() == 0 ? read_mark_of(pid) : RLIM_INFINITY;
}

/// Fails under a finite hard limit. Then only the process group is supervised.
void set_mark(std::uint64_t mark) noexcept {
    const rlimit limit{mark, RLIM_INFINITY};
    setrlimit(RLIMIT_LOCKS, &limit);
}

bool has_exited(const descriptor& pidfd, int wait_ms = 0) noexcept {
    pollfd end{pidfd.get(), POLLIN, 0};
    return !pidfd || poll(&end, 1, wait_ms) > 0;
}

/// Returns a pidfd of any matching process that has not exited. Kills those that cannot be awaited, or all with `kills`.
template <class Predicate>
descriptor find_process(Predicate matches, bool kills) noexcept {
    descriptor found;
    // One pass misses the child of a process that forks and exits meanwhile.
    for (int pass = 0; pass < 2 && !found; ++pass) {
        for_each_numbered("/proc", [&](int, const char*, pid_t pid) {
            if (!matches(pid)) return;
            descriptor pidfd = open_pidfd(pid);
            if (pidfd ? kills : errno != ESRCH) kill(pid, SIGKILL);
            if (!has_exited(pidfd)) found = std::move(pidfd);
        });
    }
    return found;
}

template <class Predicate>
void kill_processes(Predicate matches) noexcept {
    for (int round = 0; round < 100; ++round) {
        const descriptor left = find_process(matches, true);
        if (!left) return;
        has_exited(left, 10);
    }
}

/// Kills all that the launcher has marked, once the pipe closes with it. It runs after fork, so it allocates nothing.
[[noreturn]] void become_guard(int launcher_pipe, std::uint64_t launcher, const std::string& kill_file) {
    // Under its own name, it is spared by commands that kill peerd by name.
    constexpr const char* name = "covey-guard";
    prctl(PR_SET_NAME, name);
    std::array<char, 4096> bytes{};
    const ssize_t argv_size = read(open("/proc/self/cmdline", O_RDONLY), bytes.data(), bytes.size());
    if (argv_size > 0) std::strncpy(program_invocation_name, name, static_cast<std::size_t>(argv_size) - 1);
    for_each_numbered("/proc/self/fd", [&](int directory, const char*, int fd) {
        if (fd != directory && fd != launcher_pipe) close(fd);
    });
    static_cast<void>(!chdir("/"));
    while (read(launcher_pipe, bytes.data(), 1) < 0 && errno == EINTR) {}
    if (!kill_file.empty()) write_kernel_file(kill_file.c_str(), "1");
    kill_processes([launcher](pid_t pid) { return mark_of(pid) >> mark_pid_bits == launcher >> mark_pid_bits; });
    _exit(0);
}

/// Returns the launcher's part of a mark. The guard is no child, so that a launcher's children are its peers.
std::uint64_t start_guard(const std::string& kill_file) {
    std::random_device random;
    const std::uint64_t launcher = std::uniform_int_distribution<std::uint64_t>(1, INT64_MAX >> mark_pid_bits)(random) << mark_pid_bits;
    if (getpid() == 1) return launcher;  // the kernel kills all with it
    pipe_ends alive = make_pipe();
    const pid_t pid = fork();
    if (pid < 0) throw_errno("fork");
    if (pid == 0) {
        setsid();
        clear_mark();
        if (fork() == 0) become_guard(alive.read.get(), launcher, kill_file);
        _exit(0);
    }
    waitpid(pid, nullptr, 0);
    static_cast<void>(alive.write.release());
    return launcher;
}

std::uint64_t launcher_mark(const std::string& kill_file = {}) {
    static const std::uint64_t mark = start_guard(kill_file);
    return mark;
}

/// Makes the kernel kill this process's group when the parent's ends of the pipe close, even if the guard has died too. The end that
/// closes first raises the other end's signal. The kernel refers to the group itself, so a reused number is never hit.
void tie_own_group(const pipe_ends& tie) {
    for (const int end : {tie.read.get(), tie.write.get()}) {
        fcntl(end, F_SETOWN, -getpid());
        fcntl(end, F_SETSIG, SIGKILL);
        fcntl(end, F_SETFL, O_ASYNC);
    }
}

descriptor open_child_pipe(descriptor& own_end) {
    pipe_ends ends = make_pipe();
    fcntl(ends.read.get(), F_SETFL, O_NONBLOCK);
    own_end = std::move(ends.read);
    return std::move(ends.write);
}

constexpr const char* oom_score_file = "/proc/self/oom_score_adj";

/// With this score, a process counts as larger by a tenth of the memory.
std::string raised_oom_score() {
    int own = 0;
    std::ifstream(oom_score_file) >> own;
    return std::to_string(std::min(own + 100, 1000));
}

constexpr std::chrono::milliseconds linger{250};  // for a helper that is about to end by itself, such as tee

sigset_t stop_signals() {
    sigset_t all;
    sigemptyset(&all);
    for (const int number : {SIGINT, SIGTERM, SIGCHLD}) sigaddset(&all, number);
    return all;
}

}  // namespace

process_group::process_group(program what)
    : m_is_detached(what.detached),
      m_is_wrapped(what.wrap != nullptr),
      m_orphan_grace(what.grace),
      m_cgroup(what.cgroup),
      m_awaits_address(what.reports_address) {
    const std::uint64_t launcher = launcher_mark();
    descriptor out, err, ready;
    if ((m_is_detached && !what.has_terminal) || what.pipes_output) out = open_child_pipe(m_out);
    if ((m_is_detached && !what.has_terminal) || what.pipes_errors) err = open_child_pipe(m_err);
    if (m_is_detached) m_tie = make_pipe();
    if (m_awaits_address) {
        ready = open_child_pipe(m_ready);
        what.environment.push_back("COVEY_READY_FD=" + std::to_string(ready.get()));
    }
    if (const uid_t user = what.other_user(); user != 0) {
        // The program opens these again, as /dev/stdout or below /proc/self/fd.
        std::vector<int> reopened = what.named_fds;
        reopened.insert(reopened.end(), {out.get(), err.get(), what.inherited_fd, what.input_fd});
        for (const int each : reopened) {
            if (each >= 0 && fchown(each, user, user) != 0) throw_errno("fchown");
        }
    }
    const std::string oom_score = what.is_preferred_oom_victim ? raised_oom_score() : "";
    m_pid = spawn(what, [&] {
        if (m_cgroup && !m_cgroup->enter()) return false;
        if (!oom_score.empty()) write_kernel_file(oom_score_file, oom_score);
        set_mark(launcher | static_cast<std::uint64_t>(getpid()));
        if (what.adopts_orphans && prctl(PR_SET_CHILD_SUBREAPER, 1) != 0) return false;
        if (ready) fcntl(ready.get(), F_SETFD, 0);
        if (m_is_detached && !detach_child(what)) return false;
        if (m_is_detached) tie_own_group(m_tie);
        return (!out || dup2(out.get(), STDOUT_FILENO) >= 0) && (!err || dup2(err.get(), STDERR_FILENO) >= 0);
    });
    m_mark = launcher | static_cast<std::uint64_t>(m_pid);
    m_awaited = open_pidfd(m_pid);
}

process_group::~process_group() {
    if (has_ended()) return;
    ::kill(m_pid, SIGKILL);
    if (m_cgroup) m_cgroup->kill();
    kill_processes([this](pid_t pid) { return has_member(pid); });
    waitpid(m_pid, nullptr, 0);
}

bool process_group::has_member(pid_t pid) const noexcept {
    if (pid == m_pid) return false;
    return (m_is_detached && getpgid(pid) == m_pid) || mark_of(pid) == m_mark || (m_cgroup && m_cgroup->contains(pid));
}

void process_group::enter(phase next, clock::duration limit) noexcept {
    m_phase = next;
    m_deadline = clock::now() + limit;
}

void process_group::signal(int number) const {
    if (has_ended()) return;
    // The list comes first, so that it leaves out what a signal handler starts.
    std::vector<pid_t> targets{m_is_detached ? -m_pid : m_pid};
    for_each_numbered("/proc", [&](int, const char*, pid_t pid) {
        if (has_member(pid) && getpgid(pid) != -targets.front()) targets.push_back(pid);
    });
    // A stopped process cannot handle SIGTERM, and would get SIGHUP when its wrapper exits.
    for (const pid_t each : targets) ::kill(each, number == SIGTERM ? SIGCONT : 0);
    for (const pid_t each : targets) ::kill(each, number);
}

void process_group::signal_program(int number) const {
    if (!is_leader_running()) return;
    if (!m_is_wrapped) return static_cast<void>(::kill(m_pid, number));
    const std::string wrapper = facts_of(m_pid).name;
    for_each_numbered("/proc", [&](int, const char*, pid_t pid) {
        if (!has_member(pid)) return;
        const process_facts facts = facts_of(pid);
        if (facts.name != wrapper && facts_of(facts.parent).name == wrapper) ::kill(pid, number);
    });
}

void process_group::stop(clock::duration limit) {
    if (m_phase >= phase::stopping) return;
    signal(SIGTERM);
    enter(phase::stopping, limit);
}

void process_group::kill() {
    if (m_cgroup) m_cgroup->kill();
    signal(SIGKILL);
    if (!has_ended()) enter(phase::killing, grace);
}

void process_group::postpone(clock::duration by) noexcept {
    if (m_deadline != clock::time_point::max()) m_deadline += by;
}

process_group::clock::time_point process_group::watch(std::vector<pollfd>& fds, bool with_output, bool with_errors) const {
    if (has_ended()) return clock::time_point::max();
    for (const int fd :
         {m_awaited.get(), m_awaits_address ? m_ready.get() : -1, with_output ? m_out.get() : -1, with_errors ? m_err.get() : -1}) {
        if (fd >= 0) fds.push_back({fd, POLLIN, 0});
    }
    return m_awaited ? m_deadline : clock::now() + std::chrono::milliseconds(50);  // Linux before 5.3 has no pidfd
}

/// After a success, descendants that are busy get a little more time.
void process_group::end_lingering() {
    constexpr std::size_t max_names = 5;
    if (status() != 0) return stop(m_orphan_grace);
    const std::string wrapper = m_is_wrapped ? facts_of(m_pid).name : "";
    std::set<std::string> names;
    bool is_busy = false;
    for_each_numbered("/proc", [&](int, const char*, pid_t pid) {
        const process_facts facts = has_member(pid) ? facts_of(pid) : process_facts();
        is_busy = is_busy || facts.state == 'R' || facts.state == 'D';
        if (facts.state != 'X' && facts.state != 'Z' && facts.name != wrapper && names.size() < max_names) names.insert(facts.name);
    });
    if (is_busy && m_lingers_left != 0) {
        --m_lingers_left;
        return enter(phase::lingering, linger);
    }
    m_stopped_orphans = std::move(names);
    stop(m_orphan_grace);
}

bool process_group::update() {
    if (has_ended()) return false;
    siginfo_t end{};
    const bool has_just_exited =
        !m_status && waitid(P_PID, static_cast<id_t>(m_pid), &end, WEXITED | WNOHANG | WNOWAIT) == 0 && is_end_of_child(end);
    if (has_just_exited) {
        m_status = end.si_code == CLD_EXITED ? W_EXITCODE(end.si_status, 0) : W_EXITCODE(0, end.si_status);
        if (m_phase == phase::running) enter(phase::lingering, linger);
    }
    if (m_status && has_exited(m_awaited))
        m_awaited = find_process([this](pid_t pid) { return has_member(pid); }, m_phase == phase::killing);
    const bool is_late = clock::now() >= m_deadline;
    // A process that outlasts SIGKILL belongs to another user, or hangs in the kernel.
    if (m_status && (!m_awaited || (is_late && m_phase == phase::killing))) {
        if (m_cgroup) m_cgroup->kill();  // a process that keeps forking can evade the search
        m_tie = pipe_ends();
        m_awaited.reset();
        waitpid(m_pid, nullptr, 0);
        m_phase = phase::ended;
    } else if (is_late && m_phase == phase::lingering) {
        end_lingering();
    } else if (is_late) {
        m_has_timed_out = m_has_timed_out || m_phase == phase::stopping;
        kill();
    }
    return has_just_exited;
}

void process_group::read_output(bool is_error, const std::function<void(std::string_view)>& take) {
    descriptor& from = is_error ? m_err : m_out;
    std::array<char, 16384> bytes;  // NOLINT(cppcoreguidelines-pro-type-member-init): read fills it
    for (int i = 0; from && i < (m_status ? 64 : 4); ++i) {
        const ssize_t size = read(from.get(), bytes.data(), bytes.size());
        if (size == 0) from.reset();
        if (size <= 0) break;
        take({bytes.data(), static_cast<std::size_t>(size)});
    }
    if (has_ended()) from.reset();
}

std::optional<std::string> process_group::read_address() {
    return m_awaits_address ? read_reported_address(m_ready, m_awaits_address) : std::nullopt;
}

std::optional<std::string> read_reported_address(const descriptor& pipe, bool& is_awaited) {
    std::array<char, 256> bytes{};  // the line is written at once, and is far shorter
    if (read(pipe.get(), bytes.data(), bytes.size() - 1) < 0) return std::nullopt;
    is_awaited = false;
    const std::size_t end = std::string_view(bytes.data()).find('\n');
    if (end == 0 || end == std::string_view::npos) return std::nullopt;
    return std::string(bytes.data(), end);
}

void poll_until(std::vector<pollfd>& fds, process_group::clock::time_point until) {
    const auto left = std::chrono::ceil<std::chrono::milliseconds>(until - process_group::clock::now()).count();
    if (poll(fds.data(), fds.size(), static_cast<int>(std::clamp<std::int64_t>(left, 0, INT_MAX))) < 0 && errno != EINTR)
        std::this_thread::sleep_for(std::chrono::milliseconds(10));  // there may be memory for it soon
}

void guard_cgroup(const std::string& folder) { launcher_mark(folder + "/cgroup.kill"); }

descriptor open_pidfd(pid_t pid) noexcept { return descriptor(static_cast<int>(syscall(SYS_pidfd_open, pid, 0))); }

bool group_membership::join() const noexcept {
    set_mark(mark);
    return !cgroup || cgroup->enter();
}

std::vector<pid_t> members_of_groups(const std::vector<pid_t>& leaders) {
    const std::uint64_t launcher = launcher_mark();
    std::vector<pid_t> found;
    for_each_numbered("/proc", [&](int, const char*, pid_t pid) {
        const auto is_its_leader = [&, group = getpgid(pid), mark = mark_of(pid)](pid_t each) {
            return each == pid || each == group || mark == (launcher | static_cast<std::uint64_t>(each));
        };
        if (std::ranges::any_of(leaders, is_its_leader)) found.push_back(pid);
    });
    return found;
}

void clear_mark() noexcept { set_mark(RLIM_INFINITY); }

void reap_orphans(const std::function<bool(pid_t)>& is_leader) {
    siginfo_t end{};
    while (waitid(P_ALL, 0, &end, WEXITED | WNOHANG | WNOWAIT | __WNOTHREAD) == 0 && is_end_of_child(end) && !is_leader(end.si_pid))
        waitpid(std::exchange(end.si_pid, 0), nullptr, 0);
}

void block_stop_signals() {
    const sigset_t heeded = stop_signals();
    pthread_sigmask(SIG_BLOCK, &heeded, nullptr);
}

int wait_for_stop_signal() {
    const sigset_t heeded = stop_signals();
    int number = SIGCHLD;
    for (; number == SIGCHLD; sigwait(&heeded, &number)) reap_orphans([](pid_t) { return false; });
    return number;
}

}  // namespace peerd
