// A run that waits at one step until it is preempted: train_preempted FOLDER. It saves only then, and lists its steps in FOLDER/steps.
#include <covey/core/hash.hpp>
#include <covey/run.hpp>
#include <covey/task/schedule.hpp>
#include <covey/train.hpp>

#include <unistd.h>

#include <cstdio>
#include <filesystem>
#include <fstream>

namespace {

namespace train = covey::train;

covey::task<std::uint64_t> fit(train::session& run, std::string folder) {
    std::uint64_t hash = 0;
    train::cursor cursor({.samples = 101, .batch = 8});
    const train::saved_checkpoint saved = co_await run.restore();
    if (saved) {
        hash = co_await saved.get<std::uint64_t>("hash");
        cursor.seek(co_await saved.get<train::position>("position"));
    }
    const bool is_main = run.team().call().self() == run.team().call().caller();
    if (!saved) std::ofstream(folder + (is_main ? "/main" : "/worker")) << ::getpid() << '\n';
    const bool waits = !saved && !std::filesystem::exists(folder + "/calm");

    while (cursor.where().step < 30) {
        std::array<std::uint64_t, 1> sum{};
        const train::batch batch = cursor.next(run.rank(), run.size());
        for (const std::int64_t index : batch.indices) sum[0] += covey::mix64(static_cast<std::uint64_t>(index) + 1);
        co_await run.all_reduce(sum, covey::sum);
        hash = covey::hash_combine(hash, sum[0]);
        const std::uint64_t step = cursor.where().step;
        if (run.rank() == 0) std::ofstream(folder + "/steps", std::ios::app) << step << '\n';

        bool is_preempted = co_await run.is_preempted();
        if (waits && step == 11 && is_main) {
            std::puts("waiting");
            std::fflush(stdout);
        }
        while (waits && step == 11 && !is_preempted) {
            ::usleep(2000);  // as a step that holds its worker
            is_preempted = co_await run.is_preempted();
        }
        if (!is_preempted) continue;
        train::checkpoint checkpoint(step);
        checkpoint.put("hash", hash);
        checkpoint.put("position", cursor.where());
        co_await run.save(std::move(checkpoint));
    }
    co_return hash;
}

covey::task<void> start(covey::peer& self) {
    const std::string folder = self.args()[1], checkpoints = folder + "/checkpoints";
    const train::run_options options{.checkpoints = checkpoints};
    const std::uint64_t hash = co_await train::run(options, covey::fn<fit>, folder);
    std::printf("result %ju\n", std::uintmax_t{hash});
}

}  // namespace

int main(int argc, char** argv) { return covey::run(argc, argv, start); }
