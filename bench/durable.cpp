// Durable steps per second in a directory, beside the rate at which the same disk appends and synchronizes one record at a time.
//   bench_durable [--directory build] [--steps 200000] [--repeat 3] [--csv FILE]
#include <support/report.hpp>

#include <covey/durable.hpp>
#include <covey/peer.hpp>
#include <covey/task/when_all.hpp>

#include <fcntl.h>
#include <unistd.h>

#include <array>
#include <filesystem>
#include <numeric>
#include <string>
#include <vector>

namespace bench {

namespace durable = covey::durable;

int successor(int x) { return x + 1; }

double fsyncs_per_second(const std::string& path) {
    const int file = ::open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    require(file >= 0, "a file opens");
    const std::array<char, 64> record{};
    constexpr int count = 500;
    const double time = seconds([&] {
        for (int i = 0; i < count; ++i)
            require(::write(file, record.data(), record.size()) > 0 && ::fsync(file) == 0, "a record is written");
    });
    ::close(file);
    return count / time;
}

covey::task<void> chain(durable::workflow w, int first, int stride, int end) {
    for (int i = first; i < end; i += stride) {
        const int result = co_await w.step("step " + std::to_string(i), covey::fn<successor>, i);
        require(result == i + 1, "a step returns its result");
    }
}

/// `chains` 0 stands for a map.
covey::task<void> run_steps(std::string location, int steps, int chains) {
    const durable::workflow w = co_await durable::workflow::open({.location = location});
    if (chains == 0) {
        std::vector<int> inputs(static_cast<std::size_t>(steps));
        std::iota(inputs.begin(), inputs.end(), 0);
        const std::vector<int> results = co_await w.map("map", inputs, covey::fn<successor>);
        require(results.size() == inputs.size() && results.back() == steps, "a map returns its results");
        co_return;
    }
    std::vector<covey::task<void>> all;
    all.reserve(static_cast<std::size_t>(chains));
    for (int i = 0; i < chains; ++i) all.push_back(chain(w, i, chains, steps));
    co_await covey::when_all(std::move(all));
}

struct workload {
    const char* name;
    int chains, steps;
    bench::goal goal;
};

}  // namespace bench

int main(int argc, char** argv) {
    const bench::arguments given(argc, argv, {"--directory", "--steps", "--repeat", "--csv"});
    const std::string folder = given.text("--directory", "build") + "/bench-durable-" + std::to_string(::getpid());
    const auto steps = static_cast<int>(given.number("--steps", 200'000));
    bench::report out("durable", given);
    covey::peer self(covey::peer_config{});
    constexpr bench::goal target{bench::goal::kind::at_least, 20'000};
    constexpr bench::goal half_of_fsync{bench::goal::kind::ratio_at_least, 0.5};
    for (const bench::workload& each :
         {bench::workload{"steps, one at a time", 1, steps / 200 + 1, half_of_fsync},
          bench::workload{"steps, 1000 at a time", 1000, steps, target}, bench::workload{"inputs of a map", 0, steps, target}}) {
        bench::samples ours, replayed, disk;
        const auto rate = [&] { return each.steps / bench::seconds([&] { self.run(bench::run_steps(folder, each.steps, each.chains)); }); };
        for (unsigned i = 0; i < given.number("--repeat", 3); ++i) {
            std::filesystem::create_directories(folder);
            disk.add(bench::fsyncs_per_second(folder + "/plain"));
            ours.add(rate());
            replayed.add(rate());
            std::filesystem::remove_all(folder);
        }
        const bench::figure& line = out.add(bench::compare(each.name, self.threads(), "1/s", ours, disk, "fsync", each.goal));
        std::printf("%-22s %8.0f/s  replayed %8.0f/s  fsync %6.0f/s  %s %s\n", each.name, ours.median(), replayed.median(), disk.median(),
                    line.goal_text().c_str(), line.verdict());
        if (each.chains == 1) out.add(bench::compare("fsync of the disk", 1, "1/s", disk, disk, "fsync", {}));
    }
    return out.write();
}
