// The agent: a small static program that the library embeds. Its standard input is a socket to its owner.
//   covey-agent keep     runs one command
//   covey-agent serve    is process 1 of a sandbox
#include <covey/process/impl/agent/server.hpp>

#include <sys/syscall.h>

int main(int argc, char** argv) {
    namespace processes = covey::detail::processes;
    sigset_t all;
    ::sigfillset(&all);
    ::sigprocmask(SIG_SETMASK, &all, nullptr);
    // The system call also resets the C library's own signals, which posix_spawn leaves ignored.
    const std::array<std::uint64_t, 4> default_action{};
    for (int number = 1; number < NSIG; ++number) ::syscall(SYS_rt_sigaction, number, default_action.data(), nullptr, NSIG / 8);
    ::prctl(PR_SET_NAME, "covey-agent");
    // A command inherits nothing that its owner left open.
    for (const int number : processes::agent::numbered_entries("/proc/self/fd")) {
        if (number > STDERR_FILENO) ::close(number);
    }
    if (argc == 2 && std::string_view(argv[1]) == "serve") return processes::agent::server().run();
    processes::message request;
    std::vector<processes::descriptor> received;
    if (!processes::agent::await_message(request, received)) return 1;
    return processes::agent::keeper(std::move(received), 0).run();
}
