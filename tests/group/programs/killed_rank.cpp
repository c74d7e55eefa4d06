// Runs ranks as processes against the serial model, and kills one at a random moment. Exits with 0 if all the others recover.
//   group_killed_rank memory|network RANKS SEED
#include <covey/covey.hpp>
#include <group/model.hpp>

#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <thread>

namespace {

using namespace std::chrono_literals;

void tell_parent(int pipe, std::uint16_t value) {
    if (write(pipe, &value, sizeof value) != sizeof value) _exit(1);
}

std::uint16_t hear_child(int pipe) {
    std::uint16_t value = 0;
    if (read(pipe, &value, sizeof value) != sizeof value) _exit(1);
    return value;
}

/// Returns once every process has called this or has ended.
void wait_for_all(std::array<int, 2> gate) {
    close(gate[1]);
    char none = 0;
    if (read(gate[0], &none, 1) != 0) _exit(1);
}

covey::task<bool> survive(std::size_t ranks, std::uint64_t seed, int pipe) {
    covey::cpu_group group = co_await covey::cpu_group::join("killed", ranks, 60s);
    tell_parent(pipe, 0);
    const std::size_t survivors = co_await covey_test_group_model::check_across_failure(&group, seed);
    co_return survivors == ranks - 1;
}

int run_rank(std::size_t ranks, std::uint64_t seed, std::uint16_t first_port, int pipe, std::array<int, 2> gate) try {
    covey::peer_config config;
    config.threads = 1;
    if (first_port != 0) config.join = {"127.0.0.1:" + std::to_string(first_port)};
    covey::peer self(std::move(config));
    if (first_port == 0) tell_parent(pipe, self.address().port);
    const bool is_right = self.run(survive(ranks, seed, pipe));
    wait_for_all(gate);  // closing is a second crash to a rank that has not finished
    self.close();
    return is_right ? 0 : 1;
} catch (const std::exception& e) {
    std::fprintf(stderr, "%s\n", e.what());
    return 1;
}

}  // namespace

int main(int argc, char** argv) {
    std::array<int, 2> ends{}, gate{};
    if (argc != 4 || pipe(ends.data()) != 0 || pipe(gate.data()) != 0) return 2;
    setenv("COVEY_LINKS", argv[1], 1);
    const std::size_t ranks = std::strtoul(argv[2], nullptr, 10);
    const std::uint64_t seed = covey::hash_combine(std::strtoull(argv[3], nullptr, 10), ranks);
    alarm(200);
    std::vector<pid_t> children;
    std::uint16_t first_port = 0;
    for (std::size_t i = 0; i < ranks; ++i) {
        const pid_t child = fork();
        if (child < 0) return 2;
        if (child == 0) {
            prctl(PR_SET_PDEATHSIG, SIGKILL);
            _exit(run_rank(ranks, seed, first_port, ends[1], gate));
        }
        children.push_back(child);
        if (i == 0) first_port = hear_child(ends[0]);
    }
    close(ends[1]);
    close(gate[1]);
    for (std::size_t i = 0; i < ranks; ++i) hear_child(ends[0]);
    covey::random_source random(seed);
    std::this_thread::sleep_for(std::chrono::microseconds(random.below(30'000)));
    const pid_t victim = children[random.below(ranks)];
    kill(victim, SIGKILL);
    int failures = 0;
    for (const pid_t child : children) {
        int status = -1;
        if (waitpid(child, &status, 0) == child && (child == victim || status == 0)) continue;
        std::fprintf(stderr, "process %d of %zu ranks with %s links ended with status %d\n", child, ranks, argv[1], status);
        ++failures;
    }
    return failures == 0 ? 0 : 1;
}
