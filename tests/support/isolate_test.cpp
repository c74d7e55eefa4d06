// usage: isolate_test PROGRAM [ARGUMENT...]
//
// Runs a test where it cannot meet another one: with its own list of local jobs and, where that is allowed, its own network namespace,
// which has only loopback. It makes no user namespace, in which setuid helpers would fail and files would have other owners.
// COVEY_TEST_SHARED_NETWORK keeps the machine's network, as tests that download packages need.
#include <cerrno>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <string>
#include <system_error>

#include <net/if.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

namespace {

constexpr int failure_code = 125;

[[noreturn]] void fail(const std::string& what) {
    std::perror(("FAILED: isolate_test cannot " + what).c_str());
    std::_Exit(failure_code);
}

void enter_own_network() {
    if (std::getenv("COVEY_TEST_SHARED_NETWORK") != nullptr || unshare(CLONE_NEWNET) != 0) return;
    const int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    ifreq loopback{};
    std::snprintf(loopback.ifr_name, sizeof loopback.ifr_name, "lo");
    loopback.ifr_flags = IFF_UP;
    if (fd < 0 || ioctl(fd, SIOCSIFFLAGS, &loopback) != 0) fail("start loopback; set COVEY_TEST_SHARED_NETWORK=1");
    close(fd);
}

/// Returns the status of waitpid. The program dies with this process, which is the one that CTest kills.
int run(char** argv) {
    const pid_t parent = getpid();
    const pid_t child = fork();
    if (child < 0) fail("fork");
    if (child == 0) {
        if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != parent) std::_Exit(failure_code);
        enter_own_network();
        execvp(argv[0], argv);
        fail(std::string("start ") + argv[0]);
    }
    // Ctrl-C reaches the program too, which then has time to clean up.
    std::signal(SIGINT, SIG_IGN);
    int status = 0;
    while (waitpid(child, &status, 0) != child) {
        if (errno != EINTR) fail("wait");
    }
    return status;
}

}  // namespace

int main(int argc, char** argv) {
    if (argc < 2) {
        std::fputs("usage: isolate_test PROGRAM [ARGUMENT...]\n", stderr);
        return failure_code;
    }
    std::string folder = std::filesystem::temp_directory_path() / "covey-run.XXXXXX";
    if (mkdtemp(folder.data()) == nullptr) fail("create " + folder);
    setenv("XDG_RUNTIME_DIR", folder.c_str(), 1);
    const int status = run(argv + 1);
    std::error_code ignored;
    std::filesystem::remove_all(folder, ignored);
    if (WIFEXITED(status)) return WEXITSTATUS(status);

    // CTest fails a test that ends by a signal even if its output matches.
    const rlimit no_core_file{};
    setrlimit(RLIMIT_CORE, &no_core_file);
    std::signal(WTERMSIG(status), SIG_DFL);
    std::raise(WTERMSIG(status));
    return failure_code;
}
