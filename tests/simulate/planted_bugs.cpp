// Each job has a bug that only a fault shows. The check must find it, reduce it and replay it, and pass the job without the bug.
#include <covey/covey.hpp>
#include <covey/durable.hpp>
#include <covey/group/cpu_group.hpp>
#include <covey/sim.hpp>

#include <catch2/catch.hpp>

#include <map>
#include <numeric>
#include <set>

namespace covey_test_simulate_planted_bugs {

using namespace std::chrono_literals;
using covey::actor;
using covey::fn;
using covey::peer;
using covey::task;
using covey::sim::job_fault_kind;
using covey::sim::verdict;

bool is_fixed = false;

struct planted {
    task<int> (*job)(peer*);
    covey::sim::check_options options;
    verdict end;
};

/// Returns the reduced faults.
std::vector<covey::sim::job_fault> find_and_fix(const planted& bug) {
    const auto job = [&bug](peer& self) { return bug.job(&self); };
    is_fixed = false;
    const covey::sim::check_result found = covey::sim::check(job, bug.options);
    INFO(found.report);
    CHECK(found.outcome == bug.end);
    CHECK((!found.faults.empty() && found.faults.size() <= 3));

    covey::sim::check_options again = bug.options;
    again.replay = found.replay;
    const covey::sim::check_result replayed = covey::sim::check(job, again);
    CHECK(replayed.outcome == bug.end);
    CHECK(replayed.fingerprint == found.fingerprint);
    CHECK(replayed.faults == found.faults);

    is_fixed = true;
    again = bug.options;
    again.seeds = COVEY_SANITIZED ? 10 : 100;
    CHECK(covey::sim::check(job, again).outcome == verdict::passed);
    return found.faults;
}

struct tally {
    std::map<int, int> counts;
    void add(int id) { counts[id] = is_fixed ? 1 : counts[id] + 1; }
    int total() const {
        int sum = 0;
        for (const auto& [id, count] : counts) sum += count;
        return sum;
    }
};

task<void> count(actor<tally> counts, int id) { co_await counts.call<&tally::add>(id); }

task<int> counts_twice(peer* self) {
    const auto counts = co_await covey::spawn_actor<tally>({.target = self->id()});
    std::vector<task<void>> calls;
    calls.reserve(12);
    for (int id = 0; id < 12; ++id) calls.push_back(covey::remote({.retries = 3}, fn<count>, counts, id));
    co_await covey::when_all(std::move(calls));
    const int total = co_await counts.call<&tally::total>();
    co_return total == 12 ? 0 : 1;
}

TEST_CASE("a retried call that is not idempotent is caught", "[simulate]") {
    CHECK(find_and_fix({counts_twice, {}, verdict::failed}).size() == 1);
}

int sum_share(int rank, int ranks) {
    int sum = 0;
    for (int i = rank; i < 100; i += ranks) sum += i;
    return sum;
}

task<covey::object<int>> store_number() { co_return co_await covey::put(7, {.replicas = is_fixed ? 1U : 0U}); }

task<int> loses_an_object(peer* self) {
    covey::object<int> stored;
    try {
        stored = co_await covey::remote(covey::on(self->members().back().id()), fn<store_number>);
    } catch (const covey::error&) {
        co_return 0;
    }
    for (int i = 0; i < 5; ++i) co_await covey::remote(covey::on(self->id()), fn<sum_share>, 0, 1);
    const auto value = co_await stored.get();
    co_return *value == 7 ? 0 : 1;
}

TEST_CASE("an object without a replica is caught", "[simulate]") {
    const auto faults = find_and_fix({loses_an_object, {.faults = {.lost_hosts = 1, .delays = 1, .joins = 1}}, verdict::threw});
    REQUIRE(faults.size() == 1);
    CHECK(faults.front().kind == job_fault_kind::lost_host);
}

struct mailbox {
    int answers = 0;
    void answer() { ++answers; }
    int count() const { return answers; }
};

task<void> answer(actor<mailbox> to) { co_await to.call<&mailbox::answer>(); }

task<int> waits_for_the_dead(peer* self) {
    const auto box = co_await covey::spawn_actor<mailbox>({.target = self->id()});
    const covey::time_point limit = self->env().now() + 1s;
    try {
        co_await covey::tell(covey::on(self->members().back().id()), fn<answer>, box);
    } catch (const covey::error&) {
        co_return 0;
    }
    for (int answers = 0; answers == 0 && (!is_fixed || self->env().now() < limit);) {
        co_await covey::schedule_after(100ms);
        answers = co_await box.call<&mailbox::count>();
    }
    co_await covey::schedule_after(20s);  // a call that is lost only during the job's end would fail the job
    co_return 0;
}

TEST_CASE("a wait for a one-way call's answer is caught", "[simulate]") {
    CHECK(find_and_fix({waits_for_the_dead, {.time_limit = 1min}, verdict::hung}).size() == 1);
}

task<int> miscounts_members(peer* self) {
    const std::vector<covey::member> first = self->members();
    int sum = 0;
    for (int rank = 0; rank < std::ssize(first); ++rank) {
        const auto ranks = static_cast<int>(is_fixed ? first.size() : self->members().size());
        sum += co_await covey::remote(covey::on(first[static_cast<std::size_t>(rank)].id()), fn<sum_share>, rank, ranks);
    }
    co_return sum == 4950 ? 0 : 1;
}

TEST_CASE("work that is divided by a changing number of members is caught", "[simulate]") {
    const auto faults = find_and_fix({miscounts_members, {.faults = {.delays = 1, .joins = 2}, .max_call_time = 1s}, verdict::failed});
    REQUIRE(faults.size() == 1);
    CHECK(faults.front().kind == job_fault_kind::join);
}

std::multiset<std::string> sent_mail;  // another system, which outlives the job's processes

void send_mail(covey::durable::step_context step) {  // NOLINT(performance-unnecessary-value-param): the signature of a step
    if (!is_fixed || !sent_mail.contains(step.key)) sent_mail.insert(step.key);
}

task<int> mails_twice(peer*) {
    const auto steps = co_await covey::durable::workflow::open({});
    co_await steps.step("first", fn<send_mail>);
    co_await steps.sleep("pause", 1min);
    co_await steps.step("second", fn<send_mail>);
    co_return sent_mail.size() == 2 ? 0 : 1;
}

TEST_CASE("a durable step that ignores its key is caught", "[simulate]") {
    const auto faults = find_and_fix({mails_twice, {.faults = {.restarts = 2}, .before_run = [] { sent_mail.clear(); }}, verdict::failed});
    REQUIRE(faults.size() == 1);
    CHECK(faults.front().kind == job_fault_kind::restart);
}

task<int> leaks_after_an_error(peer* self) {
    static std::vector<covey::object<int>> pending;
    const std::size_t before = pending.size();
    pending.push_back(co_await covey::put(1));
    try {
        co_await covey::remote(covey::on(self->members().back().id()), fn<sum_share>, 0, 1);
    } catch (const covey::error&) {
        if (!is_fixed) co_return 0;
    }
    pending.resize(before);
    co_return 0;
}

TEST_CASE("a handle that an error leaves behind is caught", "[simulate]") {
    CHECK(find_and_fix({leaks_after_an_error, {}, verdict::leaked}).size() == 1);
}

task<int> gives_up_early(peer* self) {
    const covey::call_options options = covey::on(self->members().back().id(), {.deadline = is_fixed ? 0s : 1s});
    for (int i = 0; i < 3; ++i) co_await covey::remote(options, fn<sum_share>, 0, 1);
    co_return 0;
}

TEST_CASE("a deadline that a pause exceeds is caught", "[simulate]") {
    const planted bug{gives_up_early, {.faults = {.pauses = 1}, .max_fault_length = 2s}, verdict::threw};
    CHECK(find_and_fix(bug).size() == 1);
}

}  // namespace covey_test_simulate_planted_bugs
