// The examples of docs/how-to/datasets.md.
#include <covey/covey.hpp>
#include <covey/data.hpp>

#include "expect.hpp"

#include <filesystem>
#include <fstream>

#include <unistd.h>

// [types]
namespace data = covey::data;
using data::col;

struct review {  // the fields are the columns
    std::int64_t product = 0;
    std::optional<int> stars;
    std::string text;
};
// [/types]

// [class]
struct score {
    std::int64_t product = 0;
    double value = 0;
};

struct scorer {
    double weight = 0;  // a real model would be loaded here, or in on_start()

    std::vector<score> operator()(std::span<const review> batch) const {
        std::vector<score> scores;
        scores.reserve(batch.size());
        for (const review& each : batch) scores.push_back({each.product, weight * each.stars.value_or(0)});
        return scores;
    }
};
// [/class]

covey::task<int> examples(std::string folder) {
    // [first]
    const auto reviews = data::read_csv<review>(folder + "/reviews/*.csv");
    const auto best = reviews.filter([](const review& r) { return !r.text.empty(); })
                          .group_by("product")
                          .aggregate(data::count(), data::mean("stars").as("rating"))
                          .filter(col("count") >= 2)
                          .sort(data::descending("rating"));
    co_await best.write_parquet(folder + "/best");  // runs the plan on all peers
    // [/first]
    const data::batch written = co_await data::read(folder + "/best").collect();
    expect(data::to_table(written) == "product  count  rating\n7        2      4.5\n", "the first example");

    // [iterate]
    const auto scores = reviews.map_batches<scorer>({.batch_size = 256, .max_instances = 4}, 0.5);
    auto batches = scores.batches(1000, {.memory_mib = 512});
    double total = 0;
    while (const std::optional<std::vector<score>> some = co_await batches.next()) {
        for (const score& each : *some) total += each.value;
    }
    // [/iterate]
    expect(total == 5, "a class");

    // [split]
    const std::vector<data::shard<review>> shards = co_await reviews.random_shuffle(42).split(2, true);
    auto for_rank_0 = shards[0].batches(32);  // a shard can be sent to any peer
    // [/split]
    const std::optional<std::vector<review>> first = co_await for_rank_0.next();
    expect(first && first->size() == 2, "a shard");
    co_return 0;
}

covey::task<int> with_files(covey::peer&) {
    const std::filesystem::path folder = std::filesystem::temp_directory_path() / ("covey-docs-" + std::to_string(::getpid()));
    std::filesystem::create_directories(folder / "reviews");
    std::ofstream(folder / "reviews/a.csv") << "product,stars,text\n7,5,fine\n7,4,good\n8,1,bad\n8,,\n";
    const int status = co_await examples(folder);
    std::filesystem::remove_all(folder);
    co_return status;
}

int main(int argc, char** argv) { return covey::run(argc, argv, with_files); }
