// Draws the options of actors, and checks each history against what those options promise.
#include <covey/covey.hpp>

#include <simulate/seeded.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <cstdint>
#include <set>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

namespace covey_test_simulate_actor_options {

using namespace covey;
using namespace std::chrono_literals;

using entries = std::vector<int>;

// The peers of a simulation share the globals.
int starts = 0, running = 0, max_running = 0;
std::multiset<int> flushed, told;
int answered = 0, unanswered = 0;

/// The order of all calls that have taken effect, as the instance of one start has it.
struct reply {
    entries all;
    int start = 0;
};

struct journal {
    entries all, unflushed;
    int start = 0;

    void on_start() {
        start = ++starts;
        max_running = std::max(max_running, ++running);
    }
    task<void> on_stop() {
        co_await schedule_after(100ms);
        flushed.insert(unflushed.begin(), unflushed.end());
        unflushed.clear();
        --running;
    }
    reply append(int entry) {
        all.push_back(entry);
        unflushed.push_back(entry);
        return read();
    }
    reply read() const { return {all, start}; }
    void fail() const { throw std::runtime_error("planned"); }
    task<void> take_slowly(int message) const {
        co_await schedule_after(1s);
        told.insert(message);
    }
};

bool extends(const entries& longer, const entries& prefix) {
    return longer.size() >= prefix.size() && std::equal(prefix.begin(), prefix.end(), longer.begin());
}

/// What the callers of one actor have seen, on whichever peers.
struct history {
    std::string options;
    bool is_graceful = false;    ///< nothing crashes, and no method fails
    bool never_forgets = false;  ///< otherwise a restart loses the state, as its options say
    bool outlives_peer = false;
    reply latest;
    int last_entry = 0;
    entries acknowledged;
    std::size_t messages = 0;  ///< that were accepted just before the job's end
    std::string fault;

    /// The history is linearizable if each reply extends those before its call, and any two agree.
    void add(const reply& before_call, int entry, const reply& got) {
        const entries& all = got.all;
        if (std::set<int>(all.begin(), all.end()).size() != all.size() || (entry != 0 && (all.empty() || all.back() != entry)))
            fault = "a call has taken effect twice, or not at all";
        if (got.start < before_call.start) fault = "an instance has answered after its successor";
        const auto must_agree = [&](const reply& other) { return never_forgets || other.start == got.start; };
        if (must_agree(before_call) && !extends(all, before_call.all)) fault = "a call is undone";
        if (must_agree(latest) && !extends(all, latest.all) && !extends(latest.all, all)) fault = "two replies disagree";
        if (std::pair(got.start, all.size()) > std::pair(latest.start, latest.all.size())) latest = got;
        if (entry != 0) acknowledged.push_back(entry);
    }
};
history seen;

task<void> use_actor(actor<journal> target, std::uint64_t seed) {
    random_source random(seed);
    const call_options limited{.deadline = 10s};
    for (int call = 0; call < 15; ++call) {
        const reply before = seen.latest;
        const int entry = random.chance(0.7) ? ++seen.last_entry : 0;
        task<reply> calling = entry != 0 ? target.call_with<&journal::append>(limited, entry) : target.call_with<&journal::read>(limited);
        try {
            const reply got = co_await std::move(calling);
            seen.add(before, entry, got);
            ++answered;
        } catch (const error&) {
            ++unanswered;
        }
        try {
            if (!seen.is_graceful && random.chance(0.02)) co_await target.call_with<&journal::fail>(limited);
        } catch (const std::exception&) {
            // It was meant to.
        }
        co_await schedule_after(random.below(8000) * 1ms);
    }
}

task<void> use_from(peer_id caller, actor<journal> target, std::uint64_t seed) {
    try {
        co_await remote(on(caller), fn<use_actor>, target, seed);
    } catch (const error&) {
        // Its peer is lost.
    }
}

/// A function that is retried by default, unless it has changed an actor.
task<void> append_and_linger(actor<journal> target, int entry) {
    const call_options limited{.deadline = 10s};
    const reply before = seen.latest;
    const reply got = co_await target.call_with<&journal::append>(limited, entry);
    seen.add(before, entry, got);
    co_await schedule_after(3s);
}

task<void> use_through_functions(actor<journal> target) {
    for (int call = 0; call < 10; ++call) {
        const int entry = ++seen.last_entry;
        try {
            co_await remote(fn<append_and_linger>, target, entry);
        } catch (const std::exception&) {
            co_return;  // it may have taken effect, once
        }
    }
}

task<actor<journal>> draw_actor(random_source* random, std::vector<peer_id> ids) {
    const std::uint64_t kind = random->below(9);
    const std::string name = kind < 3 ? "" : "journal";
    if (kind >= 6) {
        seen.options = kind == 6 ? "the defaults" : "virtual";
        seen.never_forgets = true;
        seen.outlives_peer = kind != 6;
        task<actor<journal>> creating = kind == 6 ? spawn_actor<journal>() : get_actor<journal>(name);
        co_return co_await std::move(creating);
    }
    actor_options options{.name = name};
    if (random->chance(0.5)) options.target = ids[random->below(ids.size())];
    options.restarts = random->chance(0.5) ? 3 : 0;
    options.replicas = static_cast<std::uint32_t>(random->below(3));
    options.fails_on_exception = random->chance(0.25);
    options.on_split = static_cast<split_policy>(random->below(3));
    options.quorum = random->chance(0.25) ? 3 : 0;
    options.mailbox = random->chance(0.25) ? 1 : 1000;
    const std::uint64_t idle = random->below(4);  // an actor with resources cannot be passivated
    if (idle == 0) options.rests_after = 1s;
    if (idle == 1) options.cores = 0.25;
    const bool has_voters = random->chance(0.4) && ids.size() >= 3 && !seen.is_graceful;  // voters that leave are not replaced
    random->shuffle(std::span(ids));
    ids.resize(has_voters ? 3 : 0);
    options.voters = ids;
    if (detail::ends_with_its_peer(options)) {  // spawn_actor would refuse these
        options.rests_after = {};
        options.quorum = 0;
        options.on_split = {};
    }
    seen.options = detail::concat({"name \"", name, "\", restarts ", options.restarts, ", replicas ", options.replicas, ", voters ",
                                   ids.size(), ", quorum ", options.quorum, ", on_split ", static_cast<unsigned>(options.on_split),
                                   idle == 0 ? ", rests" : "", idle == 1 ? ", cores" : "", options.fails_on_exception ? ", fails" : ""});
    const bool may_move = options.restarts != 0 || options.replicas != 0 || has_voters || options.on_split == split_policy::end;
    seen.outlives_peer = options.restarts != 0 || options.replicas != 0;
    seen.never_forgets = options.replicas != 0 || !may_move || seen.is_graceful;
    task<actor<journal>> creating = kind == 5 ? get_or_spawn<journal>(options) : spawn_actor<journal>(options);
    co_return co_await timeout(std::move(creating), 60s);
}

task<void> check_drawn_actor(peer* self, bool is_graceful) {
    seen.is_graceful = is_graceful;
    random_source random(self->env().random());
    std::vector<peer_id> ids;
    for (const member& each : self->members()) ids.push_back(each.id());
    actor<journal> made;
    try {
        made = co_await draw_actor(&random, ids);
    } catch (const error& e) {
        if (e.code() == errc::bad_argument) throw;
        ++unanswered;
        co_return;
    }
    std::vector<task<void>> callers;
    callers.push_back(use_actor(made, random.next()));
    for (int i = 0; i < 2; ++i) callers.push_back(use_from(ids[random.below(ids.size())], made, random.next()));
    for (int i = 0; i < 2; ++i) callers.push_back(use_through_functions(made));
    co_await when_all(std::move(callers));
    if (!seen.fault.empty()) throw std::logic_error(seen.fault + ": " + seen.options);
    if (!is_graceful || (!seen.outlives_peer && made.where() != self->id())) co_return;
    // These take longer than the time limit of the job's end.
    for (int message = 0; message < 15; ++message) {
        co_await made.tell<&journal::take_slowly>(message);
        ++seen.messages;
    }
}

sim::check_options harsh_faults() {
    return {.peers = 5,
            .faults = {.kills = 1, .lost_hosts = 1, .pauses = 1, .partitions = 2, .delays = 1, .joins = 1, .leaves = 1},
            .max_fault_length = 90s,  // three times the longest timeout
            .max_events = 400'000,
            .checks_leaks = false,  // calls wait for good if most voters are dead
            .before_run = [] { seen = {}, starts = 0; }};
}

TEST_CASE("every combination of actor options keeps its promise", "[actor]") {
    covey_test::check_seeds(100, [](peer& self) { return check_drawn_actor(&self, false); }, harsh_faults());
    CHECK(answered > 2 * unanswered);
}

TEST_CASE("a search for an actor causes no storm", "[actor]") {
    sim::check_options options = harsh_faults();
    options.seeds = 1;
    options.first_seed = GENERATE(2U, 161U, 170U, 1223U);
    const sim::check_result result = sim::check([](peer& self) { return check_drawn_actor(&self, false); }, options);
    INFO(result.report);
    CHECK((result && result.warnings.empty()));
}

std::string wrong_end;

/// Looks at what the last run has left, its end included, and prepares the next.
void check_orderly_end() {
    const auto is_flushed_once = [](int entry) { return flushed.count(entry) == 1; };
    if (!std::ranges::all_of(seen.acknowledged, is_flushed_once)) wrong_end = "an entry is not flushed exactly once: " + seen.options;
    if (max_running > 1 || running != 0) wrong_end = "on_stop has not run before the successor, or at the end: " + seen.options;
    if (told.size() != seen.messages) wrong_end = "the job has succeeded without running each message once: " + seen.options;
    seen = {};
    flushed = told = {};
    starts = running = max_running = 0;
}

TEST_CASE("with every combination of options, actors end in order and the job runs what it has accepted", "[actor]") {
    check_orderly_end();
    wrong_end.clear();
    const sim::check_options options{
        .peers = 5, .faults = {.joins = 1, .leaves = 2}, .checks_leaks = false, .before_run = &check_orderly_end};
    covey_test::check_seeds(60, [](peer& self) { return check_drawn_actor(&self, true); }, options);
    check_orderly_end();
    INFO(wrong_end);
    CHECK(wrong_end.empty());
}

}  // namespace covey_test_simulate_actor_options
