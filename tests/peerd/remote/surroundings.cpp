// Stale builds in the mesh, stack limits and OpenMP, in real processes.
#include <cluster/process.hpp>
#include <support/skip.hpp>

#include <covey/core/config.hpp>
#include <covey/sched/concurrency.hpp>

#include <catch2/catch.hpp>

#include <filesystem>
#include <string>
#include <vector>

#include <sys/resource.h>

namespace covey_test_cluster_surroundings {

using namespace covey_test;
using namespace std::chrono_literals;
using Catch::Contains;
using words = std::vector<std::string>;

std::string subject() { return program("cluster_surroundings"); }

/// Returns a copy of the program as the linker would write it for another constant.
std::string stale_executable(const temporary_directory& folder) {
    std::string bytes = read_file(subject());
    const std::string_view constant = "price of this build: 3", build_id_note{"\x03\0\0\0GNU\0", 8};
    bytes.at(bytes.find(constant) + constant.size() - 1) = '2';
    if (const std::size_t at = bytes.find(build_id_note); at != std::string::npos) bytes[at + build_id_note.size()] ^= 1;
    std::string path = folder.write("stale", bytes);
    std::filesystem::permissions(path, std::filesystem::perms::owner_all);
    return path;
}

/// Returns the output of a main peer with one other peer.
std::string prices_beside(const std::string& other, words other_variables, const words& own_variables = {}) {
    other_variables.emplace_back("COVEY_READY_FD=1");
    process serving({other, "--covey-serve", "--covey-threads=4", "--covey-name=the-other"}, {other_variables});
    process calling({subject(), "prices", "--covey-join", serving.expect(""), "--covey-threads=1"}, {own_variables});
    CHECK(calling.wait(limit(30s)) == 0);
    return calling.out() + calling.err();
}

/// Runs a shell command, in which $0 is the program and $1 is peerd.
std::string shell(const std::string& command) {
    process job({"/bin/sh", "-c", "unset OMP_NUM_THREADS; " + command, subject(), program("peerd")});
    const int code = job.wait(limit(60s));
    return job.out() + job.err() + "exit " + std::to_string(code);
}

TEST_CASE("a stale executable or library gets no untargeted work and is named") {
    const temporary_directory folder;
    const auto is_named = Catch::Matches(R"([\s\S]*the-other at 127\S* runs another build[\s\S]*)");
    CHECK_THAT(prices_beside(stale_executable(folder), {}), Contains("members: 1, stale answers: none, targeted: 20") && is_named);
    CHECK_THAT(prices_beside(subject(), {"LD_LIBRARY_PATH=" + program("stale")}),
               Contains("members: 1, stale answers: none, targeted: 21") && is_named);
    CHECK_THAT(prices_beside(subject(), {}), Contains("members: 2, stale answers: none, targeted: 30") && !Contains("the-other"));
}

TEST_CASE("builds share work when both have the same tag") {
    const temporary_directory folder;
    const std::string stale = stale_executable(folder);
    CHECK_THAT(prices_beside(stale, {"COVEY_BUILD_TAG=v1"}, {"COVEY_BUILD_TAG=v1"}), Contains("members: 2") && !Contains("the-other"));
    CHECK_THAT(prices_beside(stale, {"COVEY_BUILD_TAG=v1"}), Contains("members: 1, stale answers: none"));
}

TEST_CASE("a call has as much stack as main, or as much as is set") {
    if (COVEY_SANITIZED) return skip("the sanitizers change the stack limit");
    if (rlimit stack{}; ::getrlimit(RLIMIT_STACK, &stack) != 0 || stack.rlim_max != RLIM_INFINITY)
        return skip("the stack has a hard limit");
    for (const char* const command : {"ulimit -s unlimited; $0 stack 200", "ulimit -s 65536; $0 stack 63", "ulimit -s 2048; $0 stack 2",
                                      "ulimit -s 4000000000; $0 stack 200", "ulimit -s unlimited; ulimit -v 4000000; $0 stack 30",
                                      "ulimit -s 1024; $0 stack 30 --covey-limit stack_bytes=32MiB"}) {
        INFO(command);
        CHECK_THAT(shell(command + std::string(" --covey-threads 2")), Contains("calls that returned: 2"));
    }
}

TEST_CASE("a stack overflow is named, also for a frame that is larger than the stack") {
    if (COVEY_SANITIZED) return skip("the sanitizers report overflows themselves");
    for (const std::string mib : {"9", "60"}) {
        CHECK_THAT(shell("$1 run -n 2 --threads 1 $0 stack " + mib + " --covey-limit stack_bytes=8MiB | grep crash:"),
                   Catch::Matches("crash: [^\n]*stack overflow[^\n]*stack_bytes[\\s\\S]*"));
    }
}

TEST_CASE("OpenMP gets the peer's share of the CPUs unless the user has set a number") {
    const std::string alone = shell("$0 openmp --covey-threads 1");
    if (has(alone, "exit 77")) return skip("libgomp is not installed");
    CHECK_THAT(alone, Contains("OpenMP threads: 1\n"));
    const unsigned share = std::max(covey::default_concurrency() / 2, 1U);
    CHECK_THAT(shell("$1 run -n 2 $0 openmp"), Contains("OpenMP threads: " + std::to_string(share) + "\n"));
    CHECK_THAT(shell("OMP_NUM_THREADS=5 $1 run -n 2 $0 openmp"), Contains("OpenMP threads: 5\n"));
    CHECK_THAT(shell("OMP_NUM_THREADS=5 $0 openmp --covey-threads 1"), Contains("OpenMP threads: 5\n"));
}

}  // namespace covey_test_cluster_surroundings
