// Jobs that are right according to the manual, under the faults that their options are meant to survive.
#include <covey/actor/detail/voter_copies.hpp>
#include <covey/covey.hpp>

#include <simulate/seeded.hpp>

#include <catch2/catch.hpp>

#include <cstdint>
#include <stdexcept>
#include <string>
#include <vector>

namespace covey_test_simulate_guarantees {

using namespace covey;
using namespace std::chrono_literals;

struct counter {
    int count = 0;
    int add() { return ++count; }
    int get() const { return count; }
};

std::vector<peer_id> ids_of(const peer& self) {
    std::vector<peer_id> ids;
    for (const member& each : self.members()) ids.push_back(each.id());
    return ids;
}

// ---- voters

int answered = 0, unanswered = 0;

/// Throws unless the history is linearizable. A call that has failed may take effect at any later time.
task<void> check_history(actor<counter> target, std::uint64_t seed) {
    random_source random(seed);
    const call_options limited{.deadline = 10s};
    int last = 0, attempts = 0;
    for (int call = 0; call < 40; ++call) {
        const int added = random.chance(0.7) ? 1 : 0;
        attempts += added;
        try {
            int count = 0;
            if (added != 0) {
                count = co_await target.call_with<&counter::add>(limited);
            } else {
                count = co_await target.call_with<&counter::get>(limited);
            }
            if (count < last + added || count > attempts)
                throw std::logic_error(std::to_string(count) + " follows " + std::to_string(last) + " in call " + std::to_string(call));
            last = count;
            ++answered;
        } catch (const error&) {
            ++unanswered;
        }
        co_await schedule_after(random.below(4000) * 1ms);
    }
}

task<int> count_under_voters(peer* self) {
    random_source random(self->env().random());
    const std::vector<peer_id> peers = ids_of(*self);
    std::vector<task<void>> histories;
    for (int i = 0; i < 3 && peers.size() >= 3; ++i) {
        std::vector<peer_id> voters = peers;
        while (voters.size() > 3) voters.erase(voters.begin() + static_cast<std::ptrdiff_t>(random.below(voters.size())));
        const std::string name = i == 0 ? "" : "counter " + std::to_string(i);
        actor_options options{.target = peers[random.below(peers.size())], .name = name, .voters = voters};
        options.replicas = random.chance(0.7) ? 1 : 2;
        options.on_split = static_cast<split_policy>(random.below(3));
        if (random.chance(0.3)) options.rests_after = 1s;
        try {
            const actor<counter> made = co_await timeout(spawn_actor<counter>(options), 60s);
            histories.push_back(check_history(made, random.below(1'000'000)));
        } catch (const error&) {
            ++unanswered;
        }
    }
    co_await when_all(std::move(histories));
    co_return 0;
}

TEST_CASE("an actor with replicas and voters never undoes a call that has returned", "[actor][voters]") {
    const sim::check_options options{.peers = 5,
                                     .faults = {.kills = 1, .lost_hosts = 1, .pauses = 1, .partitions = 3, .joins = 1, .leaves = 1},
                                     .max_fault_length = 90s,
                                     .max_events = 400'000,
                                     .checks_leaks = false};  // calls wait for good if most voters are dead
    covey_test::check_seeds(60, [](peer& self) { return count_under_voters(&self); }, options);
    CHECK(answered > 2 * unanswered);
}

/// Its actors run on the peer of this name, and every call must succeed.
task<int> count_on(peer* self, std::string holder, std::uint32_t replicas) {
    std::vector<peer_id> voters;
    actor_options options{.target = self->id(), .restarts = 3, .replicas = replicas};
    for (const member& each : self->members()) {
        if (each.name() == holder) options.target = each.id();
        if (each.name() != "peer-3") voters.push_back(each.id());
    }
    options.voters = voters;
    std::vector<actor<counter>> all(3);
    for (actor<counter>& each : all) each = co_await spawn_actor<counter>(options);
    for (int call = 1; call <= 30; ++call) {
        for (const actor<counter>& each : all) {
            const int count = co_await each.call<&counter::add>();
            if (count != call) co_return 1;
        }
        co_await schedule_after(4s);
    }
    co_return 0;
}

template <sim::job_function F>
void check_without_peer_3(F job, const std::string& length) {
    for (const char* const seed : {"1", "2", "3"}) {
        const sim::check_options options{.max_events = 150'000,
                                         .replay = std::string("seed=") + seed + ",faults=partition:8@2000:" + length};
        const sim::check_result result = sim::check(job, options);
        INFO(result.report);
        CHECK(result);
    }
}

TEST_CASE("a peer that returns does not replace an actor that has its lease", "[actor][voters]") {
    check_without_peer_3([](peer& self) { return count_on(&self, "peer-1", 2); }, "60000ms");
    check_without_peer_3([](peer& self) { return count_on(&self, "peer-1", 0); }, "60000ms");
}

TEST_CASE("a peer whose actor has moved while it was cut off falls quiet", "[actor][voters]") {
    check_without_peer_3([](peer& self) { return count_on(&self, "peer-3", 2); }, "25000ms");
}

TEST_CASE("a voter keeps the latest copy of an actor until it ends or expires", "[actor][voters]") {
    detail::voter_copies copies;
    const time_point start = time_point{} + 1h;
    copies.store("a", {.actor = 7, .stamp = {2, 5}, .state = "new"}, start);
    copies.store("a", {.actor = 7, .stamp = {2, 4}, .state = "overtaken"}, start);
    copies.store("a", {.actor = 7, .stamp = {1, 9}, .state = "of an earlier lease"}, start);
    copies.erase("a", 1, start);
    CHECK(copies.find("a").state == "new");

    copies.store("b", {.stamp = {1, 1}, .state = "abandoned"}, start);
    copies.store("a", copies.find("a"), start + 23h);
    copies.expire(start + 25h);
    CHECK(copies.find("b").state.empty());
    CHECK(copies.erase("a", 2, start + 25h).state == "new");
    copies.store("a", {.actor = 7, .stamp = {2, 6}, .state = "late"}, start + 25h);
    CHECK(copies.find("a").state.empty());
}

// ---- one peer is lost, or leaves

std::vector<int> make_table() {
    std::vector<int> table(20'000, 3);
    return table;
}

task<int> look_up(std::size_t at, object<std::vector<int>> table) {
    const auto view = co_await table.get();
    co_return (*view)[at];
}

task<int> read_from_all_peers(peer* self) {
    std::vector<peer_id> workers = ids_of(*self);
    workers.erase(workers.begin());
    const auto table = co_await remote_object(on_any_of(workers, {.idempotent = true}), fn<make_table>);
    const std::vector<std::size_t> positions(12, 1);
    const std::vector<int> values = co_await map(positions, fn<look_up>, table);
    co_return values == std::vector<int>(12, 3) ? 0 : 1;
}

TEST_CASE("an object with lineage survives the loss of its owner while peers relay it", "[object]") {
    for (const sim::fault_limits faults : {sim::fault_limits{.kills = 1}, {.lost_hosts = 1}, {.leaves = 1}})
        covey_test::check_seeds(200, [](peer& self) { return read_from_all_peers(&self); }, {.faults = faults});
}

task<int> call_new_virtual_actors() {
    for (int i = 0; i < 8; ++i) {
        const std::string key = std::to_string(i);
        const actor<counter> one = co_await get_actor<counter>(key);
        const int count = co_await one.call<&counter::add>();
        if (count != 1) co_return 1;
    }
    co_return 0;
}

TEST_CASE("a virtual actor starts although a peer leaves or is lost", "[actor]") {
    for (const sim::fault_limits faults : {sim::fault_limits{.kills = 1}, {.lost_hosts = 1}, {.leaves = 1}})
        covey_test::check_seeds(200, [](peer&) { return call_new_virtual_actors(); }, {.faults = faults});
}

}  // namespace covey_test_simulate_guarantees
