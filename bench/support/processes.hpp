// A mesh of this process and of others that run the same program.
#pragma once

#include <support/report.hpp>

#include <covey/covey.hpp>

#include <errno.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <string>
#include <utility>
#include <vector>

namespace bench {

inline covey::task<void> stay() { co_await covey::schedule_after(std::chrono::hours(1)); }

/// For the beginning of main: true when `processes` has started this one, which has served until now.
inline bool has_served(int argc, char** argv) {
    if (argc != 4 || std::string(argv[1]) != "--serve") return false;
    covey::peer_config c;
    c.threads = static_cast<unsigned>(std::stoul(argv[3]));
    c.join = {argv[2]};
    c.role = covey::member_role::serve;
    covey::peer self(std::move(c));
    self.run(stay());
    return true;
}

/// A peer in this process, and others of `other_threads` threads in processes of their own.
class processes {
public:
    explicit processes(unsigned others, unsigned threads = 1, unsigned other_threads = 1) : m_self(config(threads)) {
        const std::string join = to_string(m_self.address());
        const std::string thread_count = std::to_string(other_threads);
        for (unsigned i = 0; i < others; ++i) {
            const pid_t child = fork();
            if (child == 0) {
                prctl(PR_SET_PDEATHSIG, SIGKILL);
                execl("/proc/self/exe", program_invocation_short_name, "--serve", join.c_str(), thread_count.c_str(), nullptr);
                _exit(1);
            }
            m_children.push_back(child);
            // One after the other, so that both lists are in the same order.
            m_self.run(m_self.wait_for_members(i + 2, std::chrono::seconds(20)));
            for (const covey::member& m : m_self.members()) {
                if (m.id() != m_self.id() && std::find(m_others.begin(), m_others.end(), m.id()) == m_others.end())
                    m_others.push_back(m.id());
            }
        }
        require(m_others.size() == others, "all are members");
    }
    ~processes() {
        for (const pid_t child : m_children) kill(child, SIGKILL);
        for (const pid_t child : m_children) waitpid(child, nullptr, 0);
        m_self.close();
    }
    processes(const processes&) = delete;
    processes& operator=(const processes&) = delete;

    covey::peer& self() { return m_self; }
    const std::vector<covey::peer_id>& others() const { return m_others; }
    pid_t pid_of(std::size_t other) const { return m_children[other]; }

private:
    static covey::peer_config config(unsigned threads) {
        covey::peer_config c;
        c.threads = threads;
        return c;
    }

    covey::peer m_self;
    std::vector<pid_t> m_children;
    std::vector<covey::peer_id> m_others;
};

}  // namespace bench
