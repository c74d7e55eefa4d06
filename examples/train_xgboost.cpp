// Trains one XGBoost model with all peers, each on its shards of a dataset. XGBoost's own collectives merge the ranks' histograms.
//   peerd run -n 3 train_xgboost [MODEL.json]
#include <covey/covey.hpp>
#include <covey/data.hpp>
#include <covey/train.hpp>

#include <xgboost/c_api.h>

#include <array>
#include <cmath>
#include <cstdio>
#include <memory>
#include <string>

namespace {

namespace data = covey::data;
namespace train = covey::train;

constexpr std::int64_t day_count = 100'000;

struct day {  // with a file of these columns, use data::read_parquet<day>(path)
    double trend = 0, temperature = 0, sales = 0;
};

/// The trend grows with the number, so no rank could learn it alone.
day make_day(std::int64_t number) {
    const double trend = static_cast<double>(number) / day_count, temperature = std::sin(static_cast<double>(number));
    return {trend, temperature, 10 * trend + 3 * temperature * temperature};
}

void check(int status) {
    if (status != 0) throw std::runtime_error(std::string("XGBoost: ") + XGBGetLastError());
}

using handle = std::unique_ptr<void, int (*)(void*)>;

struct table {
    std::vector<float> features, labels;

    void add(const day& row) {
        features.insert(features.end(), {static_cast<float>(row.trend), static_cast<float>(row.temperature)});
        labels.push_back(static_cast<float>(row.sales));
    }

    handle to_matrix() const {
        void* made = nullptr;
        check(XGDMatrixCreateFromMat(features.data(), labels.size(), 2, NAN, &made));
        handle matrix(made, XGDMatrixFree);
        check(XGDMatrixSetFloatInfo(made, "label", labels.data(), labels.size()));
        return matrix;
    }
};

/// Starts the server through which XGBoost's ranks find each other, and writes their configuration.
handle start_tracker(train::session& run, std::span<char> configuration) {
    const std::string address = to_string(run.team().call().members().front().address());
    std::string host = address.substr(0, address.rfind(':'));
    std::erase_if(host, [](char each) { return each == '[' || each == ']'; });
    const std::string wanted = R"({"dmlc_communicator":"rabit","host":")" + host + R"(","n_workers":)" + std::to_string(run.size()) + "}";
    void* made = nullptr;
    check(XGTrackerCreate(wanted.c_str(), &made));
    handle tracker(made, XGTrackerFree);
    check(XGTrackerRun(made, "{}"));
    const char* arguments = nullptr;
    check(XGTrackerWorkerArgs(made, &arguments));
    std::string_view(arguments).copy(configuration.data(), configuration.size() - 1);
    return tracker;
}

/// Blocks. XGBoost's communicator belongs to the thread.
handle boost_trees(const table& mine, const char* configuration, unsigned threads) {
    check(XGCommunicatorInit(configuration));
    const handle communicator(&threads, [](void*) { return XGCommunicatorFinalize(); });
    const handle matrix = mine.to_matrix();
    const std::array matrices{matrix.get()};
    void* made = nullptr;
    check(XGBoosterCreate(matrices.data(), 1, &made));
    handle booster(made, XGBoosterFree);
    check(XGBoosterSetParam(made, "nthread", std::to_string(threads).c_str()));
    for (int round = 0; round < 30; ++round) check(XGBoosterUpdateOneIter(made, round, matrix.get()));
    return booster;
}

double test_error(const handle& booster) {
    table test;
    for (std::int64_t i = 0; i < day_count; i += 97) test.add(make_day(i));
    const handle matrix = test.to_matrix();
    bst_ulong count = 0;
    const float* predicted = nullptr;
    check(XGBoosterPredict(booster.get(), matrix.get(), 0, 0, 0, &count, &predicted));
    double squares = 0;
    for (std::size_t i = 0; i < count; ++i) squares += std::pow(predicted[i] - test.labels[i], 2);
    return std::sqrt(squares / static_cast<double>(count));
}

covey::task<double> fit(train::session& run, std::vector<data::shard<day>> shards, std::string output) {
    table mine;
    for (std::size_t i = run.rank() * shards.size() / run.size(); i < (run.rank() + 1) * shards.size() / run.size(); ++i) {
        auto batches = shards[i].batches();
        while (const std::optional<std::vector<day>> rows = co_await batches.next()) {
            for (const day& each : *rows) mine.add(each);
        }
    }
    std::printf("rank %zu of %zu has %zu rows\n", run.rank(), run.size(), mine.labels.size());

    std::array<char, 1024> configuration{};
    const handle tracker = run.rank() == 0 ? start_tracker(run, configuration) : handle(nullptr, XGTrackerFree);
    co_await run.broadcast(configuration);
    const auto work = [&] {
        const handle booster = boost_trees(mine, configuration.data(), run.cores());
        if (run.rank() != 0) return 0.0;
        check(XGTrackerWaitFor(tracker.get(), "{}"));
        if (!output.empty()) check(XGBoosterSaveModel(booster.get(), output.c_str()));
        return test_error(booster);
    };
    co_return co_await covey::blocking(work);
}

covey::task<int> start(covey::peer& self) {
    const std::string output = self.args().size() > 1 ? self.args()[1] : "";
    const data::dataset<day> days = data::range(day_count).map([](std::int64_t number) { return make_day(number); });
    const std::vector<data::shard<day>> shards = co_await days.split(64, false);
    const double error = co_await train::run({}, covey::fn<fit>, shards, output);
    std::printf("root mean square error %.3f\n", error);
    co_return error < 0.1 ? 0 : 1;
}

}  // namespace

int main(int argc, char** argv) { return covey::run(argc, argv, start); }
