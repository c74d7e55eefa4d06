// Runs the sides of a comparison as programs of their own.
#pragma once

#include <support/report.hpp>

#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <sstream>
#include <string>
#include <vector>

namespace bench {

using command = std::vector<std::string>;

inline command words_of(const std::string& text) {
    command all;
    std::istringstream in(text);
    for (std::string word; in >> word;) all.push_back(word);
    return all;
}

/// Runs one side, and adds the number that it prints for each case.
inline void run_side(command words, std::vector<samples>& times) {
    std::array<int, 2> output{};
    require(pipe(output.data()) == 0, "there is a pipe");
    std::vector<char*> argv;
    for (std::string& each : words) argv.push_back(each.data());
    argv.push_back(nullptr);
    posix_spawn_file_actions_t actions;
    posix_spawn_file_actions_init(&actions);
    posix_spawn_file_actions_adddup2(&actions, output[1], STDOUT_FILENO);
    pid_t child = 0;
    require(posix_spawnp(&child, argv[0], &actions, nullptr, argv.data(), environ) == 0, "the ranks start (Debian: openmpi-bin)");
    posix_spawn_file_actions_destroy(&actions);
    close(output[1]);
    std::string text;
    std::array<char, 4096> chunk{};
    for (ssize_t n = 0; (n = read(output[0], chunk.data(), chunk.size())) > 0;) text.append(chunk.data(), static_cast<std::size_t>(n));
    close(output[0]);
    int status = -1;
    require(waitpid(child, &status, 0) == child && status == 0, "all ranks succeed");
    std::istringstream in(text);
    for (samples& each : times) {
        double time = 0;
        require(static_cast<bool>(in >> time), "each case has a time");
        each.add(time);
    }
}

/// Everything stays on the loopback interface.
inline command mpirun(const std::string& ranks, bool by_memory, bool has_cpus) {
    return words_of(
        "mpirun --allow-run-as-root -n " + ranks + " --mca pml ob1 --mca osc sm --mca btl self," + (by_memory ? "vader" : "tcp") +
        " --mca btl_tcp_if_include lo --mca oob_tcp_if_include lo --oversubscribe" +
        (has_cpus ? " --use-hwthread-cpus --bind-to hwthread --mca mpi_yield_when_idle 0" : " --bind-to none --mca mpi_yield_when_idle 1"));
}

}  // namespace bench
