#include <peerd/launch/pause.hpp>

#include <csignal>
#include <fstream>

#include <unistd.h>

namespace peerd {

job_pause::job_pause()
    : m_file(secret_file("", secret::of_one_child)), m_path("/proc/" + std::to_string(getpid()) + "/fd/" + std::to_string(m_file.get())) {}

void suspend_launcher(bool from_terminal) {
    sigset_t pending;
    sigpending(&pending);
    if (sigismember(&pending, SIGCONT) != 0) return;
    sigset_t terminal_stop;
    sigemptyset(&terminal_stop);
    sigaddset(&terminal_stop, SIGTSTP);
    // The kernel discards SIGTSTP if there is no shell to resume the job.
    raise(from_terminal ? SIGTSTP : SIGSTOP);
    pthread_sigmask(SIG_UNBLOCK, &terminal_stop, nullptr);
    pthread_sigmask(SIG_BLOCK, &terminal_stop, nullptr);
}

bool has_stopped_process(pid_t root) {
    constexpr std::size_t max_processes = 256;
    std::vector<pid_t> tree{root};
    for (std::size_t i = 0; i < tree.size(); ++i) {
        if (covey::detail::is_process_stopped(tree[i])) return true;
        std::ifstream children("/proc/" + std::to_string(tree[i]) + "/task/" + std::to_string(tree[i]) + "/children");
        for (pid_t each = 0; tree.size() < max_processes && children >> each;) tree.push_back(each);
    }
    return false;
}

}  // namespace peerd
