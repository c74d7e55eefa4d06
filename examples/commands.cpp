// Runs a program for each file, on all peers: prints how well gzip compresses the files. Every peer must see them.
//   peerd run -n 4 commands FILE...
#include <covey/covey.hpp>
#include <covey/process.hpp>

#include <cstdio>
#include <string>
#include <vector>

using namespace std::chrono_literals;

// [run]
covey::task<std::size_t> compressed_size(std::string file) {
    const auto gzip = covey::command("gzip", "--stdout", "--", file).timeout(10min).max_output(1 << 30);
    const covey::command_result result = co_await covey::process::run(gzip);
    co_return result.output.size();
}
// [/run]

covey::task<int> print_sizes(std::vector<std::string> files) {
    // [map]
    const auto sizes = co_await covey::map(files, covey::fn<compressed_size>, {.cores = 1});
    // [/map]
    for (std::size_t i = 0; i < files.size(); ++i) std::printf("%s: %zu bytes\n", files[i].c_str(), sizes[i]);
    co_return 0;
}

int main(int argc, char** argv) {
    return covey::run(argc, argv, [](covey::peer& self) { return print_sizes({self.args().begin() + 1, self.args().end()}); });
}
