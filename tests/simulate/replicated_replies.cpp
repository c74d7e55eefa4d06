// Replicas change neither when a method's reply comes nor what its calls compute.
#include <covey/covey.hpp>
#include <covey/sim.hpp>

#include <catch2/catch.hpp>

#include <string>
#include <vector>

namespace covey_test_simulate_replicated_replies {

using namespace covey;
using namespace std::chrono_literals;

struct tally {
    mutable int count = 0;
    std::vector<int> ballast = std::vector<int>(5000);

    int add() { return ++count; }
    int add_although_const() const { return ++count; }
    task<int> work() {
        co_await schedule_after(10s);
        co_return ++count;
    }
    stream<int> items() {
        co_await schedule_after(1s);
        co_yield ++count;
    }
    task<int> watch() const {
        co_await schedule_after(60s);
        co_return count;
    }
    using runs_beside = methods<&tally::watch>;
};

actor_options replicated_on_worker(const peer& self) {
    actor_options options{.replicas = 1};
    for (const member& each : self.members()) {
        if (each.name() == "peer-1") options.target = each.id();
    }
    return options;
}

template <sim::job_function F>
void check_with(const std::string& faults, F job) {
    for (int seed = 1; seed <= 5; ++seed) {
        const sim::check_options options{.replay = "seed=" + std::to_string(seed) + ",faults=" + faults};
        const sim::check_result result = sim::check(job, options);
        INFO(result.report);
        CHECK(result);
    }
}

task<int> count_late_replies(peer* self) {
    const actor<tally> one = co_await spawn_actor<tally>(replicated_on_worker(*self));
    const time_point start = self->env().now();
    scope calls;
    std::vector<future<int>> replies;
    while (replies.size() < 4) replies.push_back(calls.spawn_future(one.call<&tally::work>()));
    int late = 0;
    for (future<int>& each : replies) {
        const int count = co_await each;
        if (self->env().now() > start + count * 10s + 5s) ++late;
    }
    co_await calls.join();
    co_return late;
}

task<int> work_soon(actor<tally> one) {
    co_await schedule_after(500ms);
    co_return co_await one.call<&tally::work>();
}

task<int> count_late_items(peer* self) {
    const actor<tally> one = co_await spawn_actor<tally>(replicated_on_worker(*self));
    const time_point start = self->env().now();
    scope calls;
    calls.spawn(work_soon(one));
    auto items = one.call<&tally::items>();
    const auto first = co_await items.next();
    const bool is_right = first == 1 && self->env().now() < start + 5s;
    co_await calls.join();
    co_return is_right ? 0 : 1;
}

TEST_CASE("a replicated actor's reply or item waits for no later method", "[actor]") {
    check_with("none", [](peer& self) { return count_late_replies(&self); });
    check_with("none", [](peer& self) { return count_late_items(&self); });
}

struct server;
struct client {
    int reports = 0;
    task<int> order(actor<server> at, actor<client> me);
    int report() { return ++reports; }
};
struct server {
    int jobs = 0;
    task<void> submit(actor<server> me, actor<client> from) {
        ++jobs;
        co_await me.tell<&server::process>(from);
        co_await schedule_after(100ms);
    }
    task<void> process(actor<client> to) {
        co_await to.call<&client::report>();
        --jobs;
    }
};
task<int> client::order(actor<server> at, actor<client> me) {
    co_await at.call<&server::submit>(at, me);
    co_return ++reports;
}

task<int> order_with_callback(peer* self) {
    const actor<server> at = co_await spawn_actor<server>(replicated_on_worker(*self));
    const actor<client> me = co_await spawn_actor<client>(on(self->id()));
    co_await me.call<&client::order>(at, me);
    co_await schedule_after(1s);
    const int reports = co_await me.call<&client::report>();
    co_return reports == 3 ? 0 : 1;
}

TEST_CASE("replication causes no deadlock when a later method calls the caller", "[actor]") {
    check_with("none", [](peer& self) { return order_with_callback(&self); });
}

task<int> count_in_const_method(peer* self) {
    const actor<tally> one = co_await spawn_actor<tally>(replicated_on_worker(*self));
    int last = 0;
    for (int call = 0; call < 40; ++call) {
        const int count = co_await one.call<&tally::add_although_const>();
        if (count != last + 1) co_return 1;
        last = count;
    }
    co_return 0;
}

TEST_CASE("a change that a const method makes survives the actor's peer", "[actor]") {
    for (int event = 200; event < 210; ++event)
        check_with("kill:1@" + std::to_string(event), [](peer& self) { return count_in_const_method(&self); });
}

task<int> count_beside_reader(peer* self) {
    const actor<tally> one = co_await spawn_actor<tally>(replicated_on_worker(*self));
    scope calls;
    calls.spawn(one.call<&tally::watch>());
    std::vector<future<int>> replies;
    int wrong = 0;
    for (int round = 0; round < 10; ++round) {
        replies.clear();
        while (replies.size() < 3) replies.push_back(calls.spawn_future(one.call<&tally::add>()));
        int expected = 3 * round;
        for (future<int>& each : replies) {
            const int count = co_await each;
            if (count != ++expected) ++wrong;
        }
    }
    calls.request_stop();
    co_await calls.join();
    co_return wrong;
}

TEST_CASE("calls take effect once although an earlier concurrent method still runs", "[actor]") {
    for (int event = 200; event < 400; event += 9)
        check_with("kill:1@" + std::to_string(event), [](peer& self) { return count_beside_reader(&self); });
}

}  // namespace covey_test_simulate_replicated_replies
