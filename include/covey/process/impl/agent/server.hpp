// Process 1 of a sandbox. The kernel kills all others when it exits, and lets none of them signal it.
#pragma once

#include <covey/process/impl/agent/keeper.hpp>
#include <covey/process/impl/agent/relay.hpp>

#include <grp.h>
#include <sys/statvfs.h>

namespace covey::detail::processes::agent {

/// Waits for the next message on the standard input. Returns false at its end.
inline bool await_message(message& what, std::vector<descriptor>& received) {
    reception got = reception::none_yet;
    for (pollfd input{STDIN_FILENO, POLLIN, 0}; (got = receive_message(STDIN_FILENO, what, &received)) == reception::none_yet;)
        ::poll(&input, 1, -1);
    return got == reception::complete;
}

class server {
public:
    /// Returns the exit code, when the owner has closed the standard input or the memory is exceeded.
    int run() {
        message setup;
        std::vector<descriptor> none;
        if (!await_message(setup, none)) return 1;
        const std::string failure = confine(setup);
        send_message(STDIN_FILENO, failure.empty() ? message{.type = message_type::ready} : message::failure(failure));
        if (!failure.empty()) return 1;
        std::signal(SIGCHLD, SIG_IGN);  // reaps keepers and orphans
        while (serve()) {}
        return 0;
    }

private:
    /// Checks each bound, because the runtime may be any program. Returns the cause of a failure, or an empty text.
    std::string confine(const message& setup) {
        const auto [user, processes, disk_mib, sampled_mib] = setup.values;
        if (::getpid() != 1) return "the runtime must start the agent as process 1 of a new PID namespace";
        if (::geteuid() == 0 && (::setgroups(0, nullptr) != 0 || ::setgid(user) != 0 || ::setuid(user) != 0))
            return with_errno("cannot give up root");
        ::prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
        ::prctl(PR_SET_DUMPABLE, 0);  // commands, which are the same user, cannot reach its descriptors or memory
        const rlimit no_core{1, 1};   // unlike zero, this also keeps dumps from the host's crash handler
        ::setrlimit(RLIMIT_CORE, &no_core);
        ::umask(022);
        if (::chdir(sandbox_home) != 0) return with_errno(std::string("cannot enter ") + sandbox_home);
        for (const char* const folder : {sandbox_home, "/tmp"}) {
            struct statvfs size{};
            if (::statvfs(folder, &size) != 0 || size.f_blocks == 0 || size.f_blocks > (std::uint64_t{disk_mib} << 20) / size.f_frsize)
                return std::string("disk_mib cannot be enforced: the runtime does not limit ") + folder;
        }
        m_max_processes = rlim_t{processes} + 2;  // this process and a keeper
        m_max_memory_kib = std::uint64_t{sampled_mib} << 10;
        return check_process_limit();
    }

    std::string check_process_limit() {
        rlimit limit{};
        ::getrlimit(RLIMIT_NPROC, &limit);
        m_max_processes = std::min(m_max_processes, limit.rlim_max);
        limit.rlim_cur = 0;
        const pid_t child = ::setrlimit(RLIMIT_NPROC, &limit) == 0 ? ::fork() : 1;
        if (child == 0) ::_exit(0);
        limit.rlim_cur = limit.rlim_max;
        ::setrlimit(RLIMIT_NPROC, &limit);
        if (child < 0) return "";
        return "max_processes cannot be enforced: the kernel exempts the sandbox's user, who is root on the host; run the peer as "
               "another user, or as root with CAP_SYS_ADMIN";
    }

    /// Returns false when the sandbox is to end.
    bool serve() {
        constexpr int sample_ms = 100;
        std::vector<pollfd> events{{STDIN_FILENO, POLLIN, 0}};
        for (const relay& each : m_relays) each.watch(events);
        for (const descriptor& each : m_discarded) events.push_back({each.get(), POLLIN, 0});
        ::poll(events.data(), events.size(), m_max_memory_kib != 0 ? sample_ms : -1);
        for (std::size_t i = 0; i < m_relays.size(); ++i) {
            if (events[2 * i + 1].revents != 0 || events[2 * i + 2].revents != 0) m_relays[i].update();
        }
        discard_output(std::span(events).last(m_discarded.size()));
        message request;
        std::vector<descriptor> received;
        const reception got = receive_message(STDIN_FILENO, request, &received);
        if (got == reception::complete && !received.empty()) {
            if (request.type == message_type::run)
                start_keeper(std::move(received));
            else if (request.type == message_type::discard)
                m_discarded.push_back(std::move(received[0]));
            else
                m_relays.emplace_back(std::move(received[0]), static_cast<std::uint16_t>(request.values[0]));
        }
        std::erase_if(m_relays, [](const relay& each) { return each.has_ended(); });
        if (m_max_memory_kib != 0 && clock::now() >= m_next_sample) {
            m_next_sample = clock::now() + std::chrono::milliseconds(sample_ms);
            if (used_memory_kib(false) > m_max_memory_kib && used_memory_kib(true) > m_max_memory_kib) {
                send_message(STDIN_FILENO, {.type = message_type::out_of_memory});
                return false;
            }
        }
        return got != reception::closed;
    }

    /// Beyond a bound, the oldest pipes are closed, so that commands still get descriptors.
    void discard_output(std::span<const pollfd> events) {
        constexpr std::size_t max_pipes = 512;
        for (std::size_t i = 0; i < events.size(); ++i) {
            std::array<char, 1 << 14> bytes;  // NOLINT(cppcoreguidelines-pro-type-member-init): read fills it
            const bool has_ended = events[i].revents != 0 && ::read(events[i].fd, bytes.data(), bytes.size()) == 0;
            if (has_ended || i + max_pipes < events.size()) m_discarded[i].reset();
        }
        std::erase_if(m_discarded, [](const descriptor& each) { return !each; });
    }

    void start_keeper(std::vector<descriptor> received) {
        const pid_t child = ::fork();
        if (child < 0) send_message(received[0].get(), message::failure(with_errno("fork")));
        if (child != 0) return;
        m_relays.clear();
        m_discarded.clear();
        ::_exit(keeper(std::move(received), m_max_processes).run());
    }

    rlim_t m_max_processes = 0;
    std::uint64_t m_max_memory_kib = 0;
    clock::time_point m_next_sample = clock::now() + std::chrono::milliseconds(100);
    std::vector<relay> m_relays;
    std::vector<descriptor> m_discarded;  // the output of background processes
};

}  // namespace covey::detail::processes::agent
