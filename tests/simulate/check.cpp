#include <covey/core/random.hpp>
#include <covey/covey.hpp>
#include <covey/durable.hpp>
#include <covey/sim.hpp>

#include <catch2/catch.hpp>

#include <cstdlib>
#include <map>
#include <set>

namespace covey_test_simulate_check {

using namespace std::chrono_literals;
using Catch::Matchers::Contains;
using covey::fn;
using covey::peer;
using covey::task;
using covey::sim::check;
using covey::sim::check_options;
using covey::sim::job_fault;
using covey::sim::verdict;

int twice(int number) { return 2 * number; }

task<int> map_numbers() {
    const std::vector<int> numbers(30, 21);
    const std::vector<int> results = co_await covey::map(numbers, fn<twice>);
    co_return results == std::vector<int>(30, 42) ? 0 : 1;
}

task<int> my_job(peer&) { return map_numbers(); }

// [manual]
TEST_CASE("my job survives lost hosts") {
    const covey::sim::check_options options{.seeds = 50, .peers = 6, .peers_per_host = 2, .faults = {.lost_hosts = 2}};
    REQUIRE(covey::sim::check(my_job, options));
}
// [/manual]

TEST_CASE("a check is a function of its options", "[simulate]") {
    const auto job = [](peer&) { return map_numbers(); };
    const check_options options{.seeds = 12, .peers = 5, .peers_per_host = 2};
    const covey::sim::check_result first = check(job, options);
    REQUIRE(first);
    CHECK(check(job, options).fingerprint == first.fingerprint);
    check_options other = options;
    other.first_seed = 2;
    CHECK(check(job, other).fingerprint != first.fingerprint);
    if (COVEY_SANITIZED) return;  // the child of a process with threads must not start any under ThreadSanitizer
    other = options;
    other.forks = true;
    CHECK(check(job, other).fingerprint == first.fingerprint);
}

TEST_CASE("drawn faults keep their limits, and survive printing and parsing", "[simulate]") {
    const check_options options{
        .peers = 5, .peers_per_host = 2, .faults = {2, 1, 1, 1, 1, 0, 1, 1}, .max_faults = 4, .max_fault_length = 3s};
    std::set<covey::sim::job_fault_kind> seen;
    for (std::uint64_t seed = 0; seed < 500; ++seed) {
        const std::vector<job_fault> faults = draw_job_faults(seed, options, 100);
        REQUIRE(covey::sim::parse_job_faults(to_string(faults)) == faults);
        REQUIRE((!faults.empty() && faults.size() <= 4 && std::ranges::is_sorted(faults, {}, &job_fault::step)));
        std::map<covey::sim::job_fault_kind, unsigned> counts;
        for (const job_fault& each : faults) {
            using enum covey::sim::job_fault_kind;
            seen.insert(each.kind);
            REQUIRE(++counts[each.kind] <= (each.kind == kill ? 2U : 1U));
            REQUIRE((each.kind == restart || each.length_ms <= 3000));
            REQUIRE((each.target == 0) == (each.kind == restart));
            if (each.kind == partition) REQUIRE((each.target % 2 == 0 && each.target < 8));
        }
    }
    CHECK(seen.size() == 7);
}

TEST_CASE("damaged settings are read or refused", "[simulate]") {
    const std::string whole = "seeds=5,peers=3,kills=2,time_limit=1min,seed=7,faults=kill:2@57+delay:9@80:1500ms";
    constexpr std::string_view letters = ",=:@+-09ms \xff";
    covey::random_source random(1);
    unsigned refused = 0;
    for (int round = 0; round < 3000; ++round) {
        std::string text = whole;
        const std::size_t at = random.below(text.size()), removed = random.below(4), added = random.below(3);
        text.replace(at, removed, added, letters[random.below(letters.size())]);
        try {
            check_options options;
            options.apply(text);
            const std::size_t faults = options.replay.find("faults=");
            if (faults != std::string::npos) covey::sim::parse_job_faults(options.replay.substr(faults + 7));
        } catch (const covey::error& e) {
            REQUIRE(e.code() == covey::errc::bad_argument);
            ++refused;
        }
    }
    CHECK((refused > 1000 && refused < 3000));
}

TEST_CASE("options that would check nothing are refused", "[simulate]") {
    const auto job = [](peer&) { return map_numbers(); };
    CHECK_THROWS_WITH(check(job, {.seeds = 0}), Contains("seeds"));
    CHECK_THROWS_WITH(check(job, {.peers = 65}), Contains("peers"));
    CHECK_THROWS_WITH(check(job, {.peers_per_host = 4, .faults = {.lost_hosts = 1}}), Contains("none of these faults"));
    CHECK_THROWS_WITH(check(job, {.replay = "faults=kill:1@3"}), Contains("needs its seed"));
    CHECK_THROWS_WITH(check(job, {.trace_file = "/dev/null/trace"}), Contains("cannot write"));
}

int runs = 0;

task<void> sleep_by_count() { co_await covey::schedule_after(std::chrono::milliseconds(++runs)); }

TEST_CASE("a global that outlives a run is noticed, and can be reset", "[simulate]") {
    const auto job = [](peer&) { return sleep_by_count(); };
    const covey::sim::check_result noticed = check(job, {.seeds = 2});
    CHECK(noticed.outcome == verdict::irreproducible);
    CHECK_THAT(noticed.report, Contains("before_run"));
    CHECK(check(job, {.seeds = 2, .before_run = [] { runs = 0; }}));
    CHECK(check(job, {.seeds = 2, .checks_reproducibility = false}));
}

task<void> ignore_stop() { co_await covey::shield(covey::schedule_after(covey::duration::max())); }
task<void> obey_stop() { co_await covey::schedule_after(covey::duration::max()); }

template <auto Function>
task<void> leave_running(peer* self) {
    co_await covey::when_any(covey::remote(covey::on(self->members().back().id()), fn<Function>), covey::schedule_after(1s));
}

struct cell {
    int value = 0;
    covey::object<int> kept;
    void keep(covey::object<int> given) { kept = std::move(given); }
};

task<void> leave_an_actor(peer* self, bool keeps_handle) {
    static std::vector<covey::actor<cell>> handles;
    const auto named = co_await covey::spawn_actor<cell>({.target = self->members().back().id(), .name = "cell", .restarts = 1});
    const covey::object<int> value = co_await covey::put(1);
    co_await named.call<&cell::keep>(value);
    if (keeps_handle) handles.push_back(co_await covey::spawn_actor<cell>({.target = self->id()}));
}

TEST_CASE("only what does not end with the job is a leak", "[simulate]") {
    const check_options calm{.seeds = 1, .faults = {}};
    CHECK(check([](peer& self) { return leave_running<obey_stop>(&self); }, calm));
    CHECK(check([](peer& self) { return leave_an_actor(&self, false); }, calm));
    const auto running = [](peer& self) { return leave_running<ignore_stop>(&self); };
    CHECK_THAT(check(running, calm).report, Contains("ignore_stop still runs on peer-"));
    CHECK(check(running, {.seeds = 1, .faults = {}, .checks_leaks = false}));
    CHECK_THAT(check([](peer& self) { return leave_an_actor(&self, true); }, calm).report,
               Contains("a handle of an object or actor outlives peer-0"));
}

struct partner {
    covey::actor<partner> other;
    void meet(covey::actor<partner> given) { other = std::move(given); }
    task<void> sleep() const { return obey_stop(); }
};

task<void> leave_a_cycle(peer* self) {
    const auto one = co_await covey::spawn_actor<partner>({.target = self->id()});
    const auto two = co_await covey::spawn_actor<partner>({.target = self->members().back().id()});
    co_await one.call<&partner::meet>(two);
    co_await two.call<&partner::meet>(one);
}

task<void> leave_a_gang() {
    static std::vector<covey::gang> gangs;
    gangs.push_back(co_await covey::make_gang(2, {.cores = 1}));
}

task<void> leave_a_message(peer* self) {
    const auto one = co_await covey::spawn_actor<partner>({.target = self->id()});
    co_await one.tell<&partner::sleep>();
}

TEST_CASE("cycles and reservations are leaks, and an unfinished message fails the job", "[simulate]") {
    const check_options calm{.seeds = 1, .faults = {}};
    CHECK_THAT(check([](peer& self) { return leave_a_cycle(&self); }, calm).report, Contains("leaks: it never releases"));
    CHECK_THAT(check([](peer&) { return leave_a_gang(); }, calm).report, Contains("never releases 1 core on peer-"));
    CHECK_THAT(check([](peer& self) { return leave_a_message(&self); }, calm).report, Contains("ended with unfinished work"));
}

task<void> yield_for_ever() {
    for (;;) co_await covey::schedule();
}

TEST_CASE("a loop that hardly moves the clock is a hang", "[simulate]") {
    CHECK_THAT(check([](peer&) { return yield_for_ever(); }, {.max_events = 50'000}).report, Contains("still busy after 50000 events"));
}

task<int> fail_from_the_second_run() { co_return ++runs == 1 ? 0 : 1; }

TEST_CASE("a failure that an earlier run has caused is not blamed on the seed", "[simulate]") {
    runs = 0;
    CHECK(check([](peer&) { return fail_from_the_second_run(); }).outcome == verdict::irreproducible);
}

task<void> wait_for_ever(peer* self) { co_await covey::remote(covey::on(self->members().back().id()), fn<obey_stop>); }

TEST_CASE("a hang says what runs where", "[simulate]") {
    const covey::sim::check_result result = check([](peer& self) { return wait_for_ever(&self); }, {.time_limit = 20s});
    CHECK(result.outcome == verdict::hung);
    CHECK_THAT(result.report, Contains("without any fault") && Contains("runs covey_test_simulate_check::obey_stop"));
}

std::vector<std::string> tokens;
int note_run() { return ++runs; }

task<int> fail_twice() {
    tokens.emplace_back(std::getenv("COVEY_JOB_TOKEN"));  // NOLINT(concurrency-mt-unsafe): a simulation has one thread
    const auto steps = co_await covey::durable::workflow::open({});
    const int first = co_await steps.step("once", fn<note_run>);
    if (tokens.size() < 3) throw std::runtime_error("not yet");
    co_return first == 1 && runs == 1 ? 0 : 1;
}

TEST_CASE("a job that fails restarts with its journal and a higher token", "[simulate]") {
    const auto job = [](peer&) { return fail_twice(); };
    check_options options{.seeds = 1, .faults = {}, .max_restarts = 2, .before_run = [] { tokens.clear(), runs = 0; }};
    CHECK(check(job, options));
    CHECK(tokens == std::vector<std::string>{"1", "2", "3"});
    CHECK(std::getenv("COVEY_JOB_TOKEN") == nullptr);  // NOLINT(concurrency-mt-unsafe)
    options.max_restarts = 1;
    CHECK(check(job, options).outcome == verdict::threw);
}

task<int> use_collections() {
    const auto seen = co_await covey::durable::dict<int, int>::open("seen");
    const auto steps = co_await covey::durable::workflow::open({});
    const std::vector<int> numbers{1, 2, 3, 4};
    const std::vector<int> doubled = co_await steps.map("double", numbers, fn<twice>);
    for (const int each : doubled) co_await seen.put(each, each);
    const auto size = co_await seen.size();
    co_return size == 4 && doubled.back() == 8 ? 0 : 1;
}

TEST_CASE("steps and a dictionary survive every kind of fault", "[simulate]") {
    const check_options options{.seeds = COVEY_SANITIZED ? 10 : 100, .faults = {1, 1, 1, 1, 1, 1, 1, 2}};
    CHECK(check([](peer&) { return use_collections(); }, options));
}

}  // namespace covey_test_simulate_check
