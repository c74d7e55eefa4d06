// Backpressure, stateful stages and shards.
#include <covey/actor/actor.hpp>
#include <covey/call/remote.hpp>

#include <data/support.hpp>

#include <atomic>
#include <thread>

namespace covey_test_data_streaming {

using namespace covey_test_data;
using namespace std::chrono_literals;
using Catch::Contains;

std::atomic<std::int64_t> expanded{0};

TEST_CASE("a stalled consumer stops a 1,000-fold expansion within the budget", "[data]") {
    constexpr std::int64_t budget = 2 << 20;
    constexpr std::int64_t block = 64 << 10;
    group peers(2);
    data::run_statistics statistics;
    {
        const auto expand = [](std::int64_t n) {
            ++expanded;
            return numbers(1000, n);
        };
        auto rows = data::range(1'000'000).flat_map(expand).batches(1000, {.memory_mib = 2, .block_kib = 64, .statistics = &statistics});
        CHECK(peers[0].run(next_of(&rows)) == numbers(1000, 0));
        for (std::int64_t seen = -1; seen != expanded; std::this_thread::sleep_for(300ms)) seen = expanded;
        CHECK(expanded * 8000 <= budget + 2 * block);
        for (std::int64_t n = 1; n < 300; ++n) REQUIRE((peers[0].run(next_of(&rows)) == numbers(1000, n)));
    }
    CHECK(statistics.max_queued_bytes > block);
    CHECK(statistics.max_queued_bytes <= budget);
    CHECK(statistics.spilled_bytes == 0);
}

std::atomic<std::int64_t> slow_calls{0};
covey_test_call::counter held;

TEST_CASE("cancelling a run stops a row function within a batch", "[data]") {
    group peers(1);
    const auto hold = [](std::int64_t n) {
        if (++slow_calls == 22'000) held.add();
        if (slow_calls >= 22'000) std::this_thread::sleep_for(1ms);
        return n;
    };
    std::thread canceller([&peers] {
        held.reaches(1);
        peers[0].request_stop();
    });
    CHECK(covey_test_call::outcome_of(peers[0], data::range(1'000'000).map(hold).count()).stopped);
    canceller.join();
    CHECK(slow_calls < 65'536);  // the end of that batch
}

covey_test_call::counter instances;

/// Written for serve::deploy.
class adder {
public:
    explicit adder(covey::object<std::int64_t> amount) : m_stored(std::move(amount)) {}

    covey::task<void> on_start(covey::context& about) {
        const auto view = co_await m_stored.get();
        m_amount = *view + static_cast<std::int64_t>(100 * about.gpus());
        instances.add();
    }
    void on_stop() { instances.add(-1); }
    std::vector<covey::result<std::int64_t>> add(std::span<const std::int64_t> values) const {
        std::vector<covey::result<std::int64_t>> results;
        for (const std::int64_t each : values) {
            if (each < 0 || values.size() > 50) {
                results.emplace_back(std::make_exception_ptr(std::out_of_range("refused")));
            } else {
                results.emplace_back(each + m_amount);
            }
        }
        return results;
    }
    using batched = covey::methods<&adder::add>;

private:
    covey::object<std::int64_t> m_stored;
    std::int64_t m_amount = 0;
};

numbers shifted(std::size_t count, std::int64_t by) {
    numbers all = first_numbers(count);
    for (std::int64_t& each : all) each += by;
    return all;
}

TEST_CASE("a deployment's class runs on a pool, with its hooks and a part of a GPU", "[data][timeout=300]") {
    covey::peer_config config;
    config.gpus = 1;
    group peers(2, config);
    const auto five = peers[0].run(covey::put(std::int64_t{5}));
    const auto plan = data::range(4000).map_batches<adder>({.batch_size = 50, .min_instances = 2, .gpus = 0.5}, five);
    CHECK(peers[0].run(plan.collect(small_blocks)) == shifted(4000, 105));
    CHECK(instances.value() == 0);
    CHECK(instances.most() >= 2);
    CHECK(instances.most() <= 4);

    const auto one_by_one = data::range(1'000'000'000).map_batches<&adder::add>({.batch_size = 1}, five);
    CHECK(peers[0].run(one_by_one.limit(3).collect(small_blocks)) == shifted(3, 5));
    CHECK(data::to_table(peers[0].run(data::range(0).map_batches<adder>({}, five).select("value").collect())) == "value\n");
    CHECK_THROWS_WITH(peers[0].run(data::from_rows(numbers{1, -1}).map_batches<adder>({}, five).count()), Contains("refused"));
    // The reply to a cancelled start is dropped, and its handle expires after about a minute, which is as long as one wait.
    CHECK((instances.sinks_to(0) || instances.sinks_to(0) || instances.sinks_to(0)));
}

struct increment {
    covey::task<numbers> operator()(std::span<const std::int64_t> values) const {
        co_await covey::schedule();
        numbers results(values.begin(), values.end());
        for (std::int64_t& each : results) ++each;
        co_return results;
    }
};

TEST_CASE("twelve stateful stages finish on one core, or fail at once with the shortage", "[data]") {
    group peers(1);
    const auto twelve = [](data::batch_options options) {
        data::dataset<std::int64_t> plan = data::range(3000);
        for (int i = 0; i < 12; ++i) plan = plan.map_batches<increment>(options);
        return plan;
    };
    CHECK(peers[0].run(twelve({}).collect(small_blocks)) == shifted(3000, 12));
    CHECK(peers[0].run(twelve({.cores = 0.0625}).collect()) == shifted(3000, 12));
    CHECK_THAT(failure_of(peers[0], twelve({.cores = 1}).count()), Contains("12 stateful stages") && Contains("cores=1 (at most 0 left"));
    CHECK_THAT(failure_of(peers[0], twelve({.resources = "seats=1"}).collect()), Contains("seats=1"));
    CHECK_THAT(failure_of(peers[0], twelve({.where = "zone=a"}).count()), Contains("zone=a"));
    CHECK_THROWS_WITH(data::range(1).select("value").map_batches({.gpus = 1}, [](const data::batch& rows) { return rows; }),
                      Contains("class"));
}

TEST_CASE("a shard outlives the loss of ten peers at once", "[data][waits]") {
    constexpr std::size_t count = 11;
    group peers(count);
    const auto slow = data::range(4 * count).map([](std::int64_t n) {
        std::this_thread::sleep_for(30ms);  // so that every peer gets some blocks
        return n;
    });
    const auto stored = peers[0].run(slow.materialize());
    const auto shards = peers[0].run(stored.split(1));
    for (std::size_t i = 1; i < count; ++i) peers[i].close();
    CHECK(flattened(drain(peers[0], shards[0].batches())) == first_numbers(4 * count));
}

covey::task<numbers> read_shard(data::shard<std::int64_t> part) {
    numbers all;
    auto batches = part.batches(64);
    while (const std::optional<numbers> some = co_await batches.next()) all.insert(all.end(), some->begin(), some->end());
    co_return all;
}

TEST_CASE("shards are equal, can be read on any peer, and outlive the loss of their blocks", "[data]") {
    group peers(3);
    const auto slow = data::range(9002).map_batches([](std::span<const std::int64_t> some) {
        std::this_thread::sleep_for(5ms);  // so that every peer gets some blocks
        return numbers(some.begin(), some.end());
    });
    const auto stored = peers[0].run(slow.sort("value").materialize(small_blocks));
    CHECK_THAT(failure_of(peers[0], stored.split(3)), Catch::Contains("9002 rows into 3") && Catch::Contains("split(n, false)"));
    CHECK(peers[0].run(stored.split(2)).at(1).size() == 4501);
    const auto shards = peers[0].run(stored.split(3, true));
    CHECK(peers[0].run(stored.split(3, false)).at(1).size() == 3001);
    for (const bool has_lost_a_peer : {false, true}) {
        if (has_lost_a_peer) peers[2].close();
        for (std::size_t rank = 0; rank < 3; ++rank) {
            const numbers found = peers[0].run(covey::remote(covey::on(peers.id(rank % 2)), covey::fn<read_shard>, shards[rank]));
            CHECK((found == shifted(3000, 3000 * static_cast<std::int64_t>(rank))));
        }
    }
    CHECK(peers[0].run(read_shard(shards[1].skip(2998))) == numbers{5998, 5999});
    CHECK((peers[0].run(stored.collect()) == first_numbers(9002)));
}

}  // namespace covey_test_data_streaming
