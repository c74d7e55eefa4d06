// The real journal, steps and collections under partitions, power loss, torn writes, full disks, ambiguous failures and zombie writers.
// COVEY_DURABLE_SEEDS=N runs N seeds instead of 100, and COVEY_DURABLE_SEED=S runs one.
#include <covey/durable/detail/collection_server.hpp>
#include <covey/durable/detail/steps.hpp>
#include <covey/durable/error.hpp>
#include <covey/task/when_all.hpp>

#include <durable/simulated_disk.hpp>

#include <catch2/catch.hpp>

#include <cstdio>
#include <cstdlib>
#include <deque>
#include <set>

namespace covey_test_durable::simulation {
namespace {

using namespace covey::durable::detail;

struct sim_process {
    std::shared_ptr<simulated_io> io;
    journal_options options;
    std::unique_ptr<collection_server> server;
};

/// A supervisor starts processes with growing tokens, whether or not the previous one has ended.
class world {
public:
    world(std::uint64_t seed, defect flaw) : clock(seed), tasks(clock) {
        disk.flaw = flaw;
        disk.failure_rate = clock.dice.uniform() * 0.1;
    }
    virtual ~world() = default;

    void run() {
        tasks.spawn(supervise());
        clock.run_until_idle();
    }
    void check(bool holds, const std::string& otherwise) {
        if (!holds && violation.empty()) violation = otherwise;
    }

    random_scheduler clock;
    simulated_disk disk;
    covey::scope tasks;
    std::deque<sim_process> processes;
    std::string violation;
    std::uint64_t newest_open = 0;  // the highest token of a process that has opened the journal
    unsigned zombies_refused = 0, acknowledged = 0;
    bool is_healed = false;

protected:
    virtual void on_start(sim_process& started) = 0;
    virtual task<void> verify(sim_process* last) = 0;

    /// Checks that the injected faults explain a failure.
    void explain(const std::exception& failure) {
        if (dynamic_cast<const covey::durable::fenced*>(&failure) != nullptr) {
            ++zombies_refused;
        } else if (dynamic_cast<const covey::storage::corrupt*>(&failure) != nullptr) {
            check(std::string_view(failure.what()).find("is torn") != std::string_view::npos, failure.what());
        } else {
            check(dynamic_cast<const covey::storage::storage_error*>(&failure) != nullptr ||
                      dynamic_cast<const process_died*>(&failure) != nullptr,
                  failure.what());
        }
    }
    milliseconds up_to(std::uint64_t limit) { return milliseconds(clock.dice.below(limit)); }

private:
    sim_process& start() {
        const std::uint64_t compact_bytes = clock.dice.below(clock.dice.chance(0.5) ? 30'000 : 100'000);
        const journal_options options{processes.size() + 1, static_cast<unsigned>(clock.dice.below(5)), compact_bytes,
                                      is_healed || clock.dice.chance(0.7)};
        const auto io = std::make_shared<simulated_io>(clock, disk, tasks);
        processes.push_back({io, options, std::make_unique<collection_server>(io, options)});
        return processes.back();
    }

    void inject_fault() {
        switch (clock.dice.below(8)) {
            case 0: processes.back().io->is_killed = true; break;
            case 1:
            case 2: processes.back().io->paused_until = clock.now() + up_to(200); break;
            case 3: disk.lose_power(clock.dice); break;
            case 4: disk.full_until = clock.now() + up_to(40); break;
            case 5: processes.back().io->cut_off_until = clock.now() + up_to(200); break;
            case 6: disk.loses_power_in_next_write = true; break;
            default: break;  // it keeps running beside its replacement
        }
    }

    task<void> supervise() {
        for (int round = 0; round < 10; ++round) {
            on_start(start());
            co_await covey::schedule_after(up_to(100));
            inject_fault();
        }
        disk.failure_rate = 0;
        co_await covey::schedule_after(std::chrono::seconds(100));
        disk.lose_power(clock.dice);
        disk.loses_power_in_next_write = false;
        is_healed = true;
        try {
            co_await verify(&start());
        } catch (const std::exception& e) {
            check(false, std::string("no recovery: ") + e.what());
        }
    }
};

/// Every execution of a step returns another value, so a lost record shows as a changed result.
class step_world final : public world {
public:
    step_world(std::uint64_t seed, defect flaw) : world(seed, flaw) { current = this; }

private:
    static constexpr int chains = 3, chain_length = 12, map_inputs = 10;
    static inline step_world* current = nullptr;

    /// The token of the calling process is passed as `memory_mib`.
    static task<std::string> attempt(const covey::call_options& options, std::string key, unsigned, const std::string& label) {
        return current->execute(options.memory_mib, std::move(key), label);
    }
    task<std::string> execute(std::uint64_t token, std::string key, std::string label) {
        const bool is_zombie = token < newest_open;
        check(is_zombie || !m_results.contains(label) || m_acknowledged_by[label] > token, "a recorded step ran again: " + label);
        check(m_keys.emplace(label, key).first->second == key, "the idempotency key has changed: " + label);
        co_await covey::schedule_after(up_to(10));
        if (clock.dice.chance(0.1)) throw std::runtime_error("a failure to retry");
        co_return (token < newest_open ? "zombie " : "result ") + std::to_string(++m_executions);
    }
    void acknowledge(const sim_process& by, const std::string& label, const std::string& result) {
        check(!result.starts_with("zombie"), "a replaced process has committed " + label);
        check(m_results.emplace(label, result).first->second == result, "an acknowledged step was lost: " + label);
        if (m_acknowledged_by.emplace(label, by.options.token).second) ++acknowledged;
    }
    static step_request request_of(const sim_process& by, const std::string& name) {
        const auto token = static_cast<std::uint32_t>(by.options.token);
        return step_request(name, {.retries = 30, .backoff = milliseconds(1), .memory_mib = token, .in_flight = 3}, 1, &attempt);
    }

    task<void> run_chain(const sim_process* by, steps* flow, std::string prefix) {
        for (int i = 0; i < chain_length; ++i) {
            const std::string name = prefix + std::to_string(i);
            step_request request = request_of(*by, name);
            request.inputs.push_back(name);
            const std::string result = co_await flow->step(std::move(request));
            acknowledge(*by, name, result);
        }
    }
    task<void> run_map(const sim_process* by, steps* flow) {
        co_await flow->sleep("sleep", milliseconds(20));
        step_request request = request_of(*by, "map");
        for (int i = 0; i < map_inputs; ++i) request.inputs.push_back("input " + std::to_string(i));
        const std::vector<std::string> results = co_await flow->map(request);
        for (std::size_t i = 0; i < results.size(); ++i) acknowledge(*by, request.inputs[i], results[i]);
    }
    task<void> run_main(const sim_process* by) {
        const std::shared_ptr<journal> log = co_await journal::open(by->io, by->options);
        newest_open = std::max(newest_open, by->options.token);
        steps flow(log);
        std::vector<task<void>> parts;
        parts.push_back(run_map(by, &flow));
        for (int i = 0; i < chains; ++i) parts.push_back(run_chain(by, &flow, std::to_string(i) + "-"));
        co_await covey::when_all(std::move(parts));
    }
    task<void> try_main(const sim_process* by) {
        try {
            co_await run_main(by);
        } catch (const std::exception& e) {
            explain(e);
        }
    }

    void on_start(sim_process& started) override { tasks.spawn(try_main(&started)); }
    task<void> verify(sim_process* last) override {
        co_await run_main(last);
        check(m_results.size() == chains * chain_length + map_inputs, "the job has not finished");
    }

    std::map<std::string, std::string> m_results, m_keys;
    std::map<std::string, std::uint64_t> m_acknowledged_by;
    int m_executions = 0;
};

/// Clients push, pop and acknowledge items, and count in a dictionary. They repeat requests, also at replaced processes.
class queue_world final : public world {
public:
    using world::world;

private:
    task<std::optional<reply>> ask(request asked) {
        if (needs_id(asked.what)) asked.id = std::to_string(++m_requests);
        for (int attempt = 0; attempt < 20; ++attempt) {
            const std::size_t age = !is_healed && clock.dice.chance(0.2) ? clock.dice.below(processes.size()) : 0;
            sim_process& to = processes[processes.size() - 1 - age];
            const bool is_zombie = to.options.token < newest_open;
            try {
                const reply given = co_await to.server->serve(&asked);
                check(!is_zombie, "a replaced process has answered");
                newest_open = std::max(newest_open, to.options.token);
                if (is_healed || !clock.dice.chance(0.05)) co_return given;  // otherwise the network loses the reply
            } catch (const std::exception& e) {
                if (is_healed) throw;
                explain(e);
            }
            co_await covey::schedule_after(up_to(10));
        }
        co_return std::nullopt;
    }

    task<void> produce() {
        for (int i = 0; i < 4; ++i) {
            const request push{.what = operation::push, .value = "item " + std::to_string(++m_items), .number = 1000};
            const std::optional<reply> given = co_await ask(push);
            if (!given) continue;
            m_owed.insert(push.value);
            note_id(push.value, given->number);
            ++acknowledged;
        }
    }
    void note_id(const std::string& value, std::uint64_t id) {
        check(m_ids.emplace(value, id).first->second == id, "a repeated push has added a second copy of " + value);
    }

    /// Returns whether it got an item.
    task<bool> consume_one() {
        const std::set<std::string> removed_before = m_removed;
        const request pop{.what = operation::pop, .nanoseconds = 30'000'000};
        const std::optional<reply> given = co_await ask(pop);
        if (!given || !given->ok) co_return false;
        const std::string value = given->values.at(0);
        note_id(value, given->number);
        check(!removed_before.contains(value), "an acknowledged item came back: " + value);
        check(m_deliveries.emplace(value, given->delivery).second, "a delivery was lost: " + value);
        if (!is_healed && clock.dice.chance(0.4)) co_return true;  // the consumer dies
        m_processed.insert(value);
        const request ack{.what = operation::ack, .number = given->number};
        const std::optional<reply> answer = co_await ask(ack);
        if (answer) m_removed.insert(value);
        co_return true;
    }
    task<void> consume() {
        for (int i = 0; i < 3; ++i) co_await consume_one();
    }

    task<int> increment() {
        const request get{.what = operation::get, .key = "count"};
        const std::optional<reply> old = co_await ask(get);
        if (!old) co_return 0;
        const int count = old->ok ? std::stoi(old->values.at(0)) : 0;
        request exchange{.what = operation::exchange, .key = "count", .value = std::to_string(count + 1)};
        if (old->ok) exchange.expected = old->values.at(0);
        const std::optional<reply> given = co_await ask(exchange);
        if (given && given->ok) check(m_counted.insert(count + 1).second, "an acknowledged increment was lost");
        co_return count + 1;
    }

    void on_start(sim_process&) override {
        tasks.spawn(produce());
        tasks.spawn(consume());
        tasks.spawn(increment());
    }
    task<void> verify(sim_process*) override {
        for (bool has_item = true; has_item;) has_item = co_await consume_one();
        for (const std::string& value : m_owed) check(m_processed.contains(value), "an acknowledged item was lost: " + value);
        const request size{.what = operation::size};
        const int count = co_await increment();
        const std::optional<reply> left = co_await ask(size);
        check(!m_counted.empty() && count == *m_counted.rbegin(), "the counter went back");
        check(left && left->number == 1, "more than the counter is left");
    }

    int m_requests = 0, m_items = 0;
    std::set<std::string> m_owed, m_processed, m_removed;
    std::set<std::pair<std::string, std::uint64_t>> m_deliveries;
    std::map<std::string, std::uint64_t> m_ids;
    std::set<int> m_counted;
};

std::uint64_t number_in(const char* variable, std::uint64_t otherwise) {
    const char* const text = std::getenv(variable);  // NOLINT(concurrency-mt-unsafe)
    return text == nullptr ? otherwise : std::stoull(text);
}

template <class World>
void survives_faults() {
    const std::uint64_t only = number_in("COVEY_DURABLE_SEED", 0), count = only != 0 ? 1 : number_in("COVEY_DURABLE_SEEDS", 100);
    std::map<std::string, std::uint64_t> totals;
    for (std::uint64_t seed = std::max<std::uint64_t>(only, 1), left = count; left > 0; ++seed, --left) {
        World w(seed, defect::none);
        w.run();
        INFO("replay with COVEY_DURABLE_SEED=" << seed);
        INFO(w.violation);
        REQUIRE(w.violation.empty());
        REQUIRE(w.disk.premature_writes == 0);
        totals["acknowledged"] += w.acknowledged;
        totals["operations across a partition"] += w.disk.unreachable_operations;
        totals["power losses"] += w.disk.boots;
        totals["torn writes"] += w.disk.torn_writes;
        totals["writes to a full disk"] += w.disk.refused_writes;
        totals["ambiguous writes"] += w.disk.ambiguous_writes;
        totals["snapshots"] += w.disk.snapshots;
        totals["appends"] += w.disk.appends;
        totals["failed appends"] += w.disk.failed_appends;
        totals["tails that an opener read"] += w.disk.tails_read;
        totals["refused zombies"] += w.zombies_refused;
    }
    for (const auto& [what, total] : totals) {
        std::printf("%s in %s seeds: %s\n", what.c_str(), std::to_string(count).c_str(), std::to_string(total).c_str());
        INFO(what);
        CHECK(total >= count / 20);
    }
}

template <class World>
bool catches(defect flaw) {
    for (std::uint64_t seed = 1; seed <= 1000; ++seed) {
        World w(seed, flaw);
        w.run();
        if (!w.violation.empty()) return true;
    }
    return false;
}

}  // namespace

TEST_CASE("simulated faults lose no acknowledged step", "[busy]") { survives_faults<step_world>(); }

TEST_CASE("simulated faults lose no acknowledged queue item or dictionary update", "[busy]") { survives_faults<queue_world>(); }

TEST_CASE("the checkers catch broken variants", "[busy]") {
    const defect flaw = GENERATE(defect::acknowledges_before_sync, defect::create_overwrites, defect::compaction_removes_fences,
                                 defect::snapshot_is_not_written, defect::tail_is_not_read, defect::next_slot_is_not_seen);
    CAPTURE(flaw);
    CHECK(catches<step_world>(flaw));
    CHECK(catches<queue_world>(flaw));
}

TEST_CASE("a seed determines the simulation") {
    const auto last_random_number = [](std::uint64_t seed) {
        step_world w(seed, defect::none);
        w.run();
        return w.clock.random();
    };
    for (std::uint64_t seed = 1; seed <= 10; ++seed) CHECK(last_random_number(seed) == last_random_number(seed));
}

}  // namespace covey_test_durable::simulation
