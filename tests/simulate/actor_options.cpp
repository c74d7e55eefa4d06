// Draws the options of actors, and checks each history against what those options promise.
#include <covey/actor/detail/names.hpp>
#include <covey/covey.hpp>

#include <simulate/seeded.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <cstdint>
#include <set>
#include <stdexcept>
#include <string>
#include <vector>

namespace covey_test_simulate_actor_options {

using namespace covey;
using namespace std::chrono_literals;

using entries = std::vector<int>;

/// Each reply shows the order of all calls that have taken effect.
struct journal {
    entries all;

    entries append(int entry) {
        all.push_back(entry);
        return all;
    }
    entries read() const { return all; }
    void fail() const { throw std::runtime_error("planned"); }
};

bool extends(const entries& longer, const entries& prefix) {
    return longer.size() >= prefix.size() && std::equal(prefix.begin(), prefix.end(), longer.begin());
}

/// What the callers of one actor have seen, on whichever peers.
struct history {
    std::string options;
    bool never_forgets = false;
    bool may_reset = false;  ///< an exception restarts it from its arguments
    entries latest;
    int last_entry = 0;
    bool has_forgotten = false;
    bool has_repeated = false;

    /// The history is linearizable if each reply extends those before its call, and any two agree.
    void add(const entries& before_call, int entry, const entries& reply) {
        has_repeated = has_repeated || std::set<int>(reply.begin(), reply.end()).size() != reply.size();
        has_repeated = has_repeated || (entry != 0 && (reply.empty() || reply.back() != entry));
        const bool fits = extends(reply, before_call) && (extends(reply, latest) || extends(latest, reply));
        has_forgotten = has_forgotten || !fits;
        if (!fits || reply.size() > latest.size()) latest = reply;
    }
};

// The peers of a simulation share these.
history seen;
std::vector<peer*> peers;
int answered = 0, unanswered = 0;

task<void> use_actor(actor<journal> target, std::uint64_t seed) {
    random_source random(seed);
    const call_options limited{.deadline = 10s};
    for (int call = 0; call < 15; ++call) {
        const entries before = seen.latest;
        const int entry = random.chance(0.7) ? ++seen.last_entry : 0;
        task<entries> calling = entry != 0 ? target.call_with<&journal::append>(limited, entry) : target.call_with<&journal::read>(limited);
        try {
            const entries reply = co_await std::move(calling);
            seen.add(before, entry, reply);
            ++answered;
        } catch (const error&) {
            ++unanswered;
        }
        try {
            if (random.chance(0.02)) co_await target.call_with<&journal::fail>(limited);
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

task<actor<journal>> draw_actor(random_source* random, std::vector<peer_id> ids) {
    const std::uint64_t kind = random->below(7);
    const std::string name = kind < 3 ? "" : "journal";
    if (kind == 6) {
        seen.options = "virtual";
        co_return co_await get_actor<journal>(name);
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
    const bool has_voters = random->chance(0.4) && ids.size() >= 3;
    random->shuffle(std::span(ids));
    ids.resize(has_voters ? 3 : 0);
    options.voters = ids;
    seen.options = detail::concat({"name \"", name, "\", restarts ", options.restarts, ", replicas ", options.replicas, ", voters ",
                                   ids.size(), ", quorum ", options.quorum, ", on_split ", static_cast<unsigned>(options.on_split),
                                   idle == 0 ? ", rests" : "", idle == 1 ? ", cores" : "", options.fails_on_exception ? ", fails" : ""});
    const bool may_move = options.restarts != 0 || options.replicas != 0 || has_voters || options.on_split == split_policy::end;
    seen.never_forgets = (has_voters && options.replicas != 0) || !may_move;
    seen.may_reset = options.fails_on_exception && options.replicas == 0;
    task<actor<journal>> creating = kind == 5 ? get_or_spawn<journal>(options) : spawn_actor<journal>(options);
    co_return co_await timeout(std::move(creating), 60s);
}

bool has_any_warned() {
    return std::ranges::any_of(peers, [](peer* each) {
        const detail::names& named = *detail::names::of(each->services().calls());
        return named.has_lost_state() || named.has_lost_name();
    });
}

task<void> check_drawn_actor(peer* self) {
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
    co_await when_all(std::move(callers));

    const auto is_silent = [] { return seen.has_forgotten && !seen.may_reset && !has_any_warned(); };
    for (int second = 0; second < 300 && is_silent(); ++second) co_await schedule_after(1s);
    if (seen.has_repeated) throw std::logic_error("a call has taken effect twice, or not at all: " + seen.options);
    if (seen.has_forgotten && seen.never_forgets) throw std::logic_error("a call is undone: " + seen.options);
    if (is_silent()) throw std::logic_error("a call is undone without a warning: " + seen.options);
}

sim::check_options harsh_faults() {
    sim::check_options options{.peers = 5,
                               .faults = {.kills = 1, .lost_hosts = 1, .pauses = 1, .partitions = 2, .delays = 1, .joins = 1, .leaves = 1},
                               .max_fault_length = 90s,  // three times the longest timeout
                               .max_events = 400'000,
                               .checks_leaks = false};  // calls wait for good if most voters are dead
    options.before_run = [] { seen = {}, peers.clear(); };
    options.peer.on_start = [](peer& started) { peers.push_back(&started); };
    return options;
}

TEST_CASE("every combination of actor options keeps its promise", "[actor]") {
    covey_test::check_seeds(100, [](peer& self) { return check_drawn_actor(&self); }, harsh_faults());
    CHECK(answered > 2 * unanswered);
}

TEST_CASE("instances that never meet lose no update in silence, and a search for an actor causes no storm", "[actor]") {
    sim::check_options options = harsh_faults();
    options.seeds = 1;
    options.first_seed = GENERATE(2U, 161U, 170U, 1223U);
    const sim::check_result result = sim::check([](peer& self) { return check_drawn_actor(&self); }, options);
    INFO(result.report);
    CHECK((result && result.warnings.empty()));
}

// ---- a side of a partition that knows nothing of a name

/// The actor and its keepers are on peer-3 to peer-6, which are then cut off from the voters.
task<int> spawn_rival(peer* self) {
    std::vector<peer_id> voters, others;
    for (const member& each : self->members()) (each.name() < "peer-3" ? voters : others).push_back(each.id());
    const auto is_voter = [&voters](peer_id id) { return std::ranges::count(voters, id) != 0; };
    actor_options options{.target = others.front(), .replicas = 1, .voters = voters};
    actor<journal> first;
    for (int attempt = 0; !first; ++attempt) {
        const std::string name = std::to_string(attempt);
        options.name = name;
        first = co_await spawn_actor<journal>(options);
        const std::vector<name_info> held = co_await names_at(options.target);
        if (std::ranges::any_of(held.at(0).keepers, is_voter)) co_await std::exchange(first, {}).stop();
    }
    co_await first.call<&journal::append>(1);
    while (self->members().size() != voters.size()) co_await schedule_after(1ms);

    options.target = self->id();
    const actor<journal> second = co_await get_or_spawn<journal>(options);
    const entries during = co_await second.call<&journal::append>(2);
    co_await schedule_after(150s);
    const entries after = co_await first.call<&journal::read>();
    co_await second.stop();
    const actor<journal> third = co_await get_or_spawn<journal>(options);
    const entries fresh = co_await third.call<&journal::read>();
    const bool is_right = during.size() == 2 && after == during && fresh.empty();
    co_return is_right ? 0 : 1;
}

TEST_CASE("get_or_spawn continues from the voters' state if it finds no trace of the name", "[actor][voters]") {
    for (const char* const seed : {"1", "2"}) {
        const sim::check_options options{.peers = 7, .replay = std::string("seed=") + seed + ",faults=partition:120@30000:100000ms"};
        const sim::check_result result = sim::check([](peer& self) { return spawn_rival(&self); }, options);
        INFO(result.report);
        CHECK(result);
    }
}

}  // namespace covey_test_simulate_actor_options
