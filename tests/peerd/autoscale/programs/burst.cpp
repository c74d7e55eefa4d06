// A burst of work for autoscaled nodes. Usage: burst FOLDER CALLS
//
// The test paces it with files in FOLDER: `begin` starts the calls, `finish` lets them return, and `end` ends the job.
#include <covey/covey.hpp>

#include <chrono>
#include <cstdint>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <set>
#include <string>
#include <vector>

#include <unistd.h>

namespace burst {

struct answer {
    std::int64_t square = 0;
    int process = 0;
};

covey::task<void> wait_for_file(std::string path) {
    while (!std::filesystem::exists(path)) co_await covey::schedule_after(std::chrono::milliseconds(100));
}

covey::task<answer> square(std::string folder, std::int64_t n) {
    std::ofstream(folder + "/running-" + std::to_string(n)).close();
    std::printf("computing %d\n", static_cast<int>(n));
    std::fflush(stdout);
    co_await wait_for_file(folder + "/finish");
    co_return answer{n * n, getpid()};
}

covey::task<answer> square_on_node(std::string folder, std::int64_t n) {
    co_return co_await covey::remote({.cores = 1, .where = "node-type=small"}, square, folder, n);
}

covey::task<int> run(covey::peer& self) {
    const std::string folder = self.args()[1];
    const int count = std::stoi(self.args()[2]);
    std::ofstream(folder + "/ready").close();
    co_await wait_for_file(folder + "/begin");
    std::ofstream(folder + "/demand-ms") << std::chrono::system_clock::now().time_since_epoch() / std::chrono::milliseconds(1);
    std::vector<covey::task<answer>> calls;
    calls.reserve(static_cast<std::size_t>(count));
    for (int n = 1; n <= count; ++n) calls.push_back(square_on_node(folder, n));
    const std::vector<answer> answers = co_await covey::when_all(std::move(calls));
    std::int64_t sum = 0;
    std::set<int> processes;
    for (const answer& each : answers) {
        sum += each.square;
        processes.insert(each.process);
    }
    std::printf("the sum is %lld, from %zu processes\n", static_cast<long long>(sum), processes.size());
    std::fflush(stdout);
    co_await wait_for_file(folder + "/end");
    co_return 0;
}

}  // namespace burst

template struct covey::expose<burst::square>;

int main(int argc, char** argv) { return argc == 3 ? covey::run(argc, argv, burst::run) : 2; }
