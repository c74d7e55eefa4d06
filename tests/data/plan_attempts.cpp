// Random plans whose functions give other rows in each attempt, with lost peers and resumed writes. The oracle is the log of all calls.
// COVEY_SIM_SEEDS sets the number of seeds, and COVEY_SIM_SEED picks one. A seed fixes the plan and the faults, but not their timing.
#include <covey/core/random.hpp>

#include <data/support.hpp>
#include <support/seeds.hpp>

#include <future>
#include <map>

namespace covey_test_data_attempts {

using namespace covey_test_data;
using namespace std::chrono_literals;

struct made_row {
    std::int64_t id = 0;     ///< of the input
    std::int64_t index = 0;  ///< among the rows of one call
    std::int64_t count = 0;  ///< of those
    std::int64_t score = 0;
    std::int64_t key = 0;
    auto operator<=>(const made_row&) const = default;
};
using rows = std::vector<made_row>;

enum class source : std::uint8_t { range, files, one_stream };
enum class caller : std::uint8_t { row, batch, pool };
enum class step : std::uint8_t { sort, shuffle, repartition, groups, join, distinct, materialize };
enum class ending : std::uint8_t { collect, stream, shards, one_file, folder, resumed, partitioned, delta };

struct trial {
    explicit trial(std::uint64_t given) : seed(given) {
        covey::random_source random(seed);
        inputs = 200 + static_cast<std::int64_t>(random.below(600));
        from = static_cast<source>(random.below(3));
        how = static_cast<caller>(random.below(3));
        for (std::uint64_t i = random.below(3); i > 0; --i) steps.push_back(static_cast<step>(random.below(7)));
        end = static_cast<ending>(random.below(8));
        varies_values = random.chance(0.5);
        varies_counts = random.chance(0.4);
        failures = random.chance(0.4) ? 0.3 : 0;
        retries = random.chance(0.3);
        block_kib = random.chance(0.7) ? 4 : 16;
    }

    bool varies() const noexcept { return varies_values || varies_counts || failures != 0; }

    std::uint64_t seed;
    std::int64_t inputs;
    source from;
    caller how;
    std::vector<step> steps;
    ending end;
    bool varies_values;
    bool varies_counts;
    double failures;
    bool retries;
    std::uint32_t block_kib;
};

/// What the functions on all peers share.
class world {
public:
    explicit world(const trial& what) : m_trial(what), m_random(~what.seed) {}

    rows compute(std::int64_t id) {
        pass_time();
        const std::lock_guard lock(m_mutex);
        rows& made = m_calls[id].emplace_back();
        if (id % 7 == 3 && m_random.chance(m_trial.failures)) throw std::runtime_error("timed out");
        std::int64_t count = 1 + id % 2;
        if (m_trial.varies_counts) count = (id % 5 == 0 ? 0 : 1) + static_cast<std::int64_t>(m_random.below(3));
        const std::uint64_t score = m_trial.varies_values ? m_random.next() : covey::mix64(static_cast<std::uint64_t>(id));
        for (std::int64_t i = 0; i < count; ++i) made.push_back({id, i, count, static_cast<std::int64_t>(score >> 8) + i, (id + i) % 3});
        return made;
    }

    void consume() {
        pass_time();
        if (m_rows_until_interruption-- == 0) throw std::runtime_error("interrupted");
    }

    /// Begins a run, in which up to two peers are lost, and which may be interrupted.
    void begin(group* peers, std::size_t size, bool is_interrupted) {
        const auto inputs = static_cast<std::uint64_t>(m_trial.inputs);
        m_peers = peers;
        m_time = 0;
        m_victims.clear();
        for (std::size_t i = 1; i < size; ++i) {
            if (m_random.chance(0.7)) m_victims[m_random.below(5 * inputs / 2)] = i;
        }
        m_rows_until_interruption = is_interrupted ? static_cast<std::int64_t>(inputs / 4 + m_random.below(inputs)) : -1;
    }

    void end() {
        std::unique_lock lock(m_mutex);
        m_victims.clear();
        const auto kills = std::exchange(m_kills, {});
        lock.unlock();
        for (const auto& each : kills) each.wait();
    }

    /// Returns what is wrong, or an empty string.
    std::string judge(const rows& output) {
        std::map<std::int64_t, rows> by_input;
        for (const made_row& each : sorted(output)) by_input[each.id].push_back(each);
        for (std::int64_t id = 0; id < m_trial.inputs; ++id) {
            if (std::ranges::count(m_calls[id], by_input[id]) != 0) continue;
            return "input " + std::to_string(id) + " has " + std::to_string(by_input[id].size()) + " rows, which none of its calls gave";
        }
        return std::ssize(by_input) == m_trial.inputs ? "" : "there are rows without an input";
    }

    std::atomic<int> losses{0};

private:
    void pass_time() {
        std::unique_lock lock(m_mutex);
        const auto victim = m_victims.extract(m_time++);
        if (victim.empty()) return;
        ++losses;
        const auto kill = m_kills.emplace_back(std::async(std::launch::async, [this, i = victim.mapped()] { (*m_peers)[i].close(); }));
        lock.unlock();
        kill.wait_for(10ms);  // it cannot end if this is the victim's worker
    }

    const trial& m_trial;
    std::mutex m_mutex;
    covey::random_source m_random;
    std::map<std::int64_t, std::vector<rows>> m_calls;  // one that has failed gave no rows
    group* m_peers = nullptr;
    std::uint64_t m_time = 0;
    std::map<std::uint64_t, std::size_t> m_victims;
    std::vector<std::shared_future<void>> m_kills;
    std::atomic<std::int64_t> m_rows_until_interruption{-1};
};

world* current = nullptr;

rows compute_one(std::int64_t id) { return current->compute(id); }

struct model {
    rows operator()(std::span<const std::int64_t> ids) const {
        rows all;
        for (const std::int64_t id : ids) std::ranges::copy(compute_one(id), std::back_inserter(all));
        return all;
    }
};

made_row consumed(const made_row& row) {
    current->consume();
    return row;
}

data::dataset<std::int64_t> source_of(const trial& what, const temporary_directory& folder) {
    if (what.from == source::range) return data::range(what.inputs);
    return data::read_csv<std::int64_t>(folder.file(what.from == source::files ? "in" : "in.csv.gz"));
}

/// A template, so that the test also builds with a release that cannot retry.
template <class Plan>
Plan with_retries(const Plan& plan) {
    if constexpr (requires { plan.retry_errors(1, 0ms); }) return plan.retry_errors(1, 0ms);
    return plan;
}

data::dataset<made_row> plan_of(const trial& what, const temporary_directory& folder, covey::peer& self, const data::run_options& options) {
    const data::dataset<std::int64_t> ids = source_of(what, folder);
    data::dataset<made_row> plan = what.how == caller::row     ? ids.flat_map(covey::fn<compute_one>)
                                   : what.how == caller::batch ? ids.map_batches({.batch_size = 10}, model())
                                                               : ids.map_batches<model>({.batch_size = 25});
    if (what.retries) plan = with_retries(plan);
    if (what.failures != 0) plan = plan.skip_errors();
    const auto unchanged = [](std::span<const made_row> some) { return rows(some.begin(), some.end()); };
    for (const step each : what.steps) {
        switch (each) {
            case step::sort: plan = plan.sort("score"); break;
            case step::shuffle: plan = plan.random_shuffle(what.seed); break;
            case step::repartition: plan = plan.repartition(7); break;
            case step::groups: plan = plan.group_by("index", "key").map_groups(unchanged); break;
            case step::join: plan = plan.join(data::range(what.inputs), data::join_key("id", "value")).as<made_row>(); break;
            case step::distinct: plan = plan.distinct(); break;
            case step::materialize: plan = self.run(plan.materialize(options)); break;
        }
    }
    return plan.map(covey::fn<consumed>);
}

/// Returns the rows, unless they are written.
rows run_once(const trial& what, const temporary_directory& folder, covey::peer& self, data::run_statistics* statistics) {
    const data::run_options options{.block_kib = what.block_kib, .statistics = statistics};
    const data::dataset<made_row> plan = plan_of(what, folder, self, options);
    const std::string out = folder.file("out");
    rows all;
    switch (what.end) {
        case ending::collect: return self.run(plan.collect(options));
        case ending::stream: return flattened(drain(self, plan.batches(0, options)));
        case ending::shards:
            for (const auto& shard : self.run(plan.split(3, false, options)))
                std::ranges::copy(flattened(drain(self, shard.batches())), std::back_inserter(all));
            break;
        case ending::one_file: self.run(plan.write_parquet(out + ".parquet", {.run = options})); break;
        case ending::folder: self.run(plan.write_parquet(out, {.run = options})); break;
        case ending::resumed: self.run(plan.write_parquet(out, {.resume = true, .run = options})); break;
        case ending::partitioned: self.run(plan.write_parquet(out, {.resume = true, .run = options, .partition_by = "key"})); break;
        case ending::delta: self.run(plan.write_delta(out, {.resume = true, .run = options, .append = true})); break;
    }
    return all;
}

struct totals {
    int trials = 0;
    int refusals = 0;
    std::int64_t losses = 0;
    std::int64_t restarted = 0;
    std::int64_t resumed = 0;
};

/// Returns what is wrong, or an empty string. `helper` is a peer that is never lost.
std::string check(const trial& what, covey::peer& helper, totals& seen) {
    const temporary_directory folder;
    if (what.from == source::files) helper.run(data::range(what.inputs).repartition(6).write_csv(folder.file("in")));
    if (what.from == source::one_stream) helper.run(data::range(what.inputs).write_csv(folder.file("in.csv.gz")));
    world state(what);
    current = &state;
    covey::random_source random(covey::mix64(what.seed));
    const bool resumes = what.end >= ending::resumed;
    rows output;
    ++seen.trials;
    for (std::uint64_t runs = resumes ? 2 + random.below(2) : 1; runs > 0; --runs) {
        const std::size_t size = resumes ? 1 + random.below(3) : 3;
        group peers(size);
        data::run_statistics statistics;
        std::string failure;
        state.begin(&peers, size, runs > 1);
        try {
            output = run_once(what, folder, peers[0], &statistics);
        } catch (const std::exception& error) {
            failure = error.what();
        }
        state.end();
        const int losses = state.losses.exchange(0);
        seen.losses += losses;
        seen.restarted += statistics.restarted_partitions;
        seen.resumed += statistics.resumed_partitions;
        if (failure.empty() || (runs > 1 && failure.find("interrupted") != std::string::npos)) continue;
        // Rows that the program has seen cannot be taken back.
        const bool may_refuse =
            what.end == ending::stream || what.end == ending::shards || std::ranges::count(what.steps, step::materialize) != 0;
        if (!may_refuse || !what.varies() || losses == 0 || failure.find("other rows") == std::string::npos)
            return "the run failed: " + failure;
        if (runs > 1) continue;
        ++seen.refusals;
        return {};
    }
    if (what.end >= ending::one_file)
        output = helper.run(data::read<made_row>(folder.file(what.end == ending::one_file ? "out.parquet" : "out")).collect());
    return state.judge(output);
}

TEST_CASE("each input's rows come from one attempt, whatever the functions do", "[data][busy]") {
    group helper(1);
    totals seen;
    covey_test::run_seeds(COVEY_SANITIZED ? 8 : 24, [&](std::uint64_t seed) {
        const std::string problem = check(trial(seed), helper[0], seen);
        if (!problem.empty()) FAIL_CHECK("COVEY_SIM_SEED=" << seed << ": " << problem);
    });
    WARN(seen.trials << " trials, " << seen.refusals << " refused; " << seen.losses << " peers lost, " << seen.restarted
                     << " partitions restarted, " << seen.resumed << " resumed");
    CHECK((seen.trials < 200 || (seen.restarted > 0 && seen.resumed > 0)));
}

}  // namespace covey_test_data_attempts
