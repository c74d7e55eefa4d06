// The processes that a peer has for its GPUs: at the peer what starts and ends them, and in each of them what it was told. See gpu/README.md.
#pragma once

#include <covey/call/detail/resource_request.hpp>
#include <covey/core/detail/child_process.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/descriptor.hpp>
#include <covey/core/detail/process_fault.hpp>
#include <covey/core/error.hpp>
#include <covey/impl/peer_variables.hpp>
#include <covey/impl/scaling_file.hpp>
#include <covey/peer.hpp>
#include <covey/sched/machine.hpp>
#include <covey/task/event.hpp>
#include <covey/util/tool.hpp>

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <csignal>
#include <cstdlib>
#include <deque>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

namespace covey::detail {

/// "PROCESS/PEER": who has started this process for a GPU.
inline constexpr const char* gpu_process_variable = "COVEY_GPU_PROCESS";
/// By this descriptor it says why it ends.
inline constexpr int gpu_process_report = 3;

// ---- at the peer

/// What a peer leaves to processes of their own.
struct gpu_shares {
    std::vector<std::string> devices;  ///< as CUDA_VISIBLE_DEVICES names them
    std::uint32_t memory_mib = 0;      ///< of each process
};

/// Takes it out of the peer's own configuration. Throws errc::bad_argument when the GPUs that it offers have no names.
inline gpu_shares share_gpus(peer_config& config) {
    gpu_shares all;
    if (!std::exchange(config.gpu_processes, false) || config.gpus == 0) return all;
    all.devices = machine_gpus();
    if (all.devices.size() < config.gpus) {
        throw error(errc::bad_argument, concat({"GPU processes were requested for ", config.gpus, " GPUs, and this process sees ",
                                                all.devices.size(), "; check CUDA_VISIBLE_DEVICES and COVEY_GPUS"}));
    }
    all.devices.resize(config.gpus);
    config.gpus = 0;
    config.memory_mib /= static_cast<std::uint32_t>(all.devices.size() + 1);
    all.memory_mib = config.memory_mib;
    config.add_label(concat({gpu_processes_label, "=", all.devices.size()}));
    return all;
}

/// Starts a process for each GPU, and starts it again when it ends, until `end`. Each has a thread here that waits for it: the kernel kills a
/// process that wants to end with its parent when that thread ends.
class gpu_processes {
public:
    /// `argv`: the program's own. `self` must outlive this.
    gpu_processes(peer& self, gpu_shares shares, char** argv) : gpu_processes(self, std::move(shares)) {
        for (char** each = argv; *each != nullptr; ++each) m_arguments.emplace_back(*each);
        for (std::size_t i = 0; i < m_shares.devices.size(); ++i) {
            process& made = m_all.emplace_back();
            made.number = i;
            made.looks_after_it = std::thread([this, &made] { look_after(made); });
        }
    }
    gpu_processes(const gpu_processes&) = delete;
    gpu_processes& operator=(const gpu_processes&) = delete;
    ~gpu_processes() {
        end({}, {});
        for (process& each : m_all) {
            if (each.looks_after_it.joinable()) each.looks_after_it.join();
        }
    }

    /// From now on they are not started again.
    void start_end() {
        const std::lock_guard lock(m_mutex);
        m_is_ending = true;
        m_news.notify_all();
    }
    /// They end by themselves when their job does: waits for that. Those that still run after `by_itself` are asked to end, which has them hand
    /// over what others need, and `when_asked` later they are killed. False: the kernel has not ended one even then, as happens when a driver
    /// hangs; the destructor would wait for it.
    bool end(duration by_itself, duration when_asked) {
        start_end();
        std::unique_lock lock(m_mutex);
        const auto have_ended = [this] { return std::all_of(m_all.begin(), m_all.end(), [](const process& p) { return p.pid == 0; }); };
        if (m_news.wait_for(lock, by_itself, have_ended)) return true;
        signal_all(SIGTERM);
        if (m_news.wait_for(lock, when_asked, have_ended)) return true;
        signal_all(SIGKILL);
        return m_news.wait_for(lock, std::chrono::seconds(5), have_ended);
    }

private:
    using clock = std::chrono::steady_clock;

    /// So that what has begun is ended if the rest of the constructor throws.
    gpu_processes(peer& self, gpu_shares shares) : m_self(self), m_shares(std::move(shares)) {}

    struct process {
        std::size_t number = 0;
        pid_t pid = 0;  // 0: it does not run. With the mutex held
        std::thread looks_after_it;
    };

    /// With the mutex held, so that nobody has reaped them.
    void signal_all(int number) const noexcept {
        for (const process& each : m_all) {
            if (each.pid > 0) ::kill(each.pid, number);
        }
    }

    void look_after(process& it) {
        const std::string device = m_shares.devices[it.number];
        restart_pauses pauses;
        for (;;) {
            const clock::time_point began = clock::now();
            std::string how;
            bool has_exited = false;
            try {
                how = run_once(it, has_exited);
            } catch (const std::exception& e) {
                how = concat({"its process cannot be started: ", e.what()});
            }
            std::unique_lock lock(m_mutex);
            // So it does when the job has ended, which this peer may learn a moment later.
            if (has_exited) m_news.wait_for(lock, std::chrono::seconds(2), [this] { return is_over(); });
            if (is_over()) return;
            const duration pause = pauses.next(clock::now() - began);
            const auto ms = std::chrono::duration_cast<std::chrono::milliseconds>(pause).count();
            m_self.env().log(log_level::warning,
                             concat({"GPU ", device, ": ", how, "; restarting it", ms == 0 ? std::string() : concat({" in ", ms, " ms"})}));
            if (m_news.wait_for(lock, pause, [this] { return is_over(); })) return;
        }
    }
    bool is_over() const noexcept { return m_is_ending || m_self.root_context().stop.stop_requested(); }

    /// Gives how it ended, in words. `has_exited`: by itself, and its GPU has not failed.
    std::string run_once(process& it, bool& has_exited) {
        int ends[2];
        if (::pipe2(ends, O_CLOEXEC | O_NONBLOCK) != 0) throw basic_error<std::system_error>(errno, std::generic_category(), "pipe");
        const descriptor told(ends[0]);
        descriptor tells(ends[1]);
        pid_t pid = 0;
        {
            const std::lock_guard lock(m_mutex);
            if (is_over()) return {};
            pid = it.pid = start(it.number, tells.get());
        }
        tells = descriptor();
        siginfo_t info{};
        while (::waitid(P_PID, static_cast<id_t>(pid), &info, WEXITED | WNOWAIT) != 0 && errno == EINTR) {}
        int status = 0;
        bool is_known = false;
        {
            const std::lock_guard lock(m_mutex);
            is_known = ::waitpid(pid, &status, 0) == pid;
            it.pid = 0;
            m_news.notify_all();
        }
        char why[1024];
        const ssize_t n = ::read(told.get(), why, sizeof why);
        if (n > 0) return concat({std::string_view(why, static_cast<std::size_t>(n)), "; its process (", pid, ") has ended"});
        if (!is_known)
            return concat({"its process (", pid, ") has ended with unknown status; the program must not wait for covey's child processes"});
        has_exited = WIFEXITED(status);
        return concat({"its process (", pid, ") was ended by ", describe_status(status)});
    }

    pid_t start(std::size_t number, int report) {
        const member here = m_self.mesh_view()->members.front();
        const endpoint bound = m_self.bound_address(), any_port{bound.address, 0}, advertised{m_self.address().address, 0};
        const endpoint parent =
            bound.is_unspecified() ? endpoint::parse(concat({bound.is_v4() ? "127.0.0.1:" : "[::1]:", bound.port})) : bound;
        const std::string suffix = concat({"/gpu", number});
        const std::string name = here.name().substr(0, mesh::description::name_bytes_max - suffix.size()) + suffix;
        std::vector<std::string> changes{
            concat({gpu_process_variable, "=", ::getpid(), "/", to_string(m_self.id())}),
            concat({"CUDA_VISIBLE_DEVICES=", m_shares.devices[number]}),
            concat({"COVEY_BIND=", to_string(any_port)}),
            concat({"COVEY_ADVERTISE=", advertised != any_port ? to_string(advertised) : ""}),
            concat({"COVEY_JOIN=", to_string(parent)}),
            concat({"COVEY_NAME=", name}),
            concat({"COVEY_MEMORY_MIB=", m_shares.memory_mib}),
            "COVEY_GPUS=1",
            "COVEY_ROLE=serve",
            "COVEY_GPU_PROCESSES",
            "COVEY_RESOURCES",
        };
        for (const std::string_view each : peer_variables) {
            if (each != scaling_file::variable) changes.emplace_back(each);  // it drains for as long as the launcher allows its parent
        }
        // A key may be a file that this process alone has open (`peerd run --address`).
        constexpr std::string_view own_files = "/proc/self/";
        const char* const key = std::getenv("COVEY_KEY_FILE");
        if (key != nullptr && std::string_view(key).starts_with(own_files)) {
            changes.push_back(concat({"COVEY_KEY_FILE=/proc/", ::getpid(), "/", std::string_view(key).substr(own_files.size())}));
        }
        // Whoever signals all processes in front of a terminal means the peer, which tells its own what to do.
        static_assert(gpu_process_report == 3);
        const pid_t pid =
            util::spawn("/proc/self/exe", m_arguments, changed_environment(changes), {-1, STDOUT_FILENO, STDERR_FILENO, report});
        if (pid < 0) throw basic_error<std::system_error>(errno, std::generic_category(), "posix_spawn");
        return pid;
    }

    peer& m_self;
    const gpu_shares m_shares;
    std::vector<std::string> m_arguments;
    std::mutex m_mutex;  // guards what follows, and the numbers of the processes
    std::condition_variable m_news;
    bool m_is_ending = false;
    std::deque<process> m_all;
};

// ---- in such a process

/// Set when its GPU has failed for good. Never destroyed: that may be found out until the last moment.
inline event& gpu_has_failed() {
    static event* const failed = new event;
    return *failed;
}

inline void report_gpu_fault(std::string_view why) noexcept {
    static_cast<void>(!::write(gpu_process_report, why.data(), std::min<std::size_t>(why.size(), 1024)));
    gpu_has_failed().set();
}

/// Whether this is one, and then who has started it. It ends with that process.
inline std::optional<std::string> begin_gpu_process() {
    const char* const text = std::getenv(gpu_process_variable);
    if (text == nullptr) return std::nullopt;
    const std::string told = text;
    ::unsetenv(gpu_process_variable);  // not for what it starts itself
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    const std::size_t slash = std::min(told.find('/'), told.size() - 1);
    if (told.substr(0, slash) != std::to_string(::getppid())) ::_exit(1);  // its parent had ended before
    ::fcntl(gpu_process_report, F_SETFD, FD_CLOEXEC);
    static_cast<void>(gpu_has_failed());
    on_process_fault().store(&report_gpu_fault, std::memory_order_release);
    return told.substr(slash + 1);
}

/// What its parent has told it by variables goes before the flags, which it has from the command line of that one.
inline void describe_gpu_process(peer_config& config, const std::string& parent) {
    const peer_config told = peer_config::from_environment();
    config.bind = told.bind;
    config.advertise = told.advertise;
    config.join = told.join;
    config.name = told.name;
    config.role = told.role;
    config.gpus = told.gpus;
    config.memory_mib = told.memory_mib;
    config.resources.clear();
    config.busy_poll = false;  // the processors are its parent's
    config.gpu_processes = false;
    config.for_gpus_only = true;
    config.add_label(concat({gpu_process_label, "=", parent}));
}

}  // namespace covey::detail
