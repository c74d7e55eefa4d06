// Calls that wait for a thread: who goes first, and who may have them.
#include <covey/call/expose.hpp>
#include <covey/place/detail/pending_queue.hpp>
#include <covey/sim/simulation.hpp>
#include <covey/task/scope.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <chrono>
#include <iterator>
#include <string>
#include <vector>

namespace covey_test_offers {

using namespace covey;
using namespace std::chrono_literals;
using covey::detail::pending_call;
using covey::detail::pending_queue;

void quick() {}
void slow() {}

}  // namespace covey_test_offers

template struct covey::expose<covey_test_offers::quick>;
template struct covey::expose<covey_test_offers::slow>;

namespace covey_test_offers {

struct watcher final : covey::detail::queue_listener {
    void on_running_low(bool) noexcept override {}
    covey::detail::call_list on_surplus(const covey::detail::local_workers&) noexcept override { return {}; }
    void on_unclaimed() noexcept override {}
    void on_new_group(const covey::detail::call_group&) noexcept override {}
    void schedule_maintenance(duration) noexcept override {}
    void on_free_worker() noexcept override { ++free; }
    void on_turn(std::uint64_t job) noexcept override { turns.push_back(job); }
    void on_backlog() noexcept override { ++backlogs; }
    int free = 0, backlogs = 0;
    std::vector<std::uint64_t> turns;
};

/// Offers of a host whose one worker runs nothing until the simulation goes on.
struct desk final : covey::detail::call_scheduler {
    desk() {
        function_table::instance().freeze();
        all.emplace(at, peer_id{1}, serving, ledger, seen);
    }
    bool submit(pending_call& one) override { return all->submit(one); }
    void cancel(pending_call& one) noexcept override { all->cancel(one); }
    void expect(pending_call& one) noexcept override { all->expect(one); }
    void finish(pending_call& one) noexcept override { all->finish(one); }
    void count_fetch(int change) noexcept override { all->count_fetch(change); }
    void close() noexcept override { all->close(); }
    void describe_waiting(std::vector<waiting_calls>&) const override {}
    void stop_stealing() noexcept override {}
    task<std::optional<covey::detail::held_place>> hold_worker(covey::detail::resource_request, peer_id, time_point) override { return {}; }
    task<covey::detail::held_place> reserve(const covey::detail::resource_request&, const function_entry&,
                                            const covey::detail::call_terms&) override {
        return {};
    }

    std::size_t waiting() const {
        return all->inspect([](const auto& calls, const auto&) { return calls.size(); });
    }
    pending_queue::steal_result give(peer_id to, std::uint32_t max, std::uint64_t job = 0) {
        covey::detail::call_list taken_calls;
        const pending_queue::steal_result result = all->steal(to, {.ready = max, .job = job}, taken_calls);
        pending_queue::send_all(taken_calls);
        return result;
    }

    /// "7@2": call 7 was taken by peer 2. "7!": it was stopped.
    task<void> call(int n, const function_entry& f, priority rank) {
        try {
            pending_call pending(*this, f, rank);
            const task_context& here = co_await get_context();
            co_await pending.wait(here);
            pending.runs_function = false;  // so that no run time is learned
            const peer_id who = pending.peer;
            taken.push_back(std::to_string(n) + "@" + std::to_string(who.value));
        } catch (const stopped&) {
            taken.push_back(std::to_string(n) + "!");
        }
    }
    void add(int n, priority rank = priority::normal, const function_entry& f = expose<slow>::entry, std::uint64_t job = 1) {
        task_context context;
        context.scheduler = &at;
        context.stop = stop.get_token();
        context.job = job;
        contexts.push_back(std::make_unique<task_context>(context));
        running.push_back(std::make_unique<covey::detail::root_task<void>>(call(n, f, rank)));
        at.post(running.back()->bind(nothing.handle(), *contexts.back()));
    }
    /// Lets them all begin to wait before anything is taken.
    void add_many(int n) {
        for (int i = 1; i <= n; ++i) add(i);
    }

    sim::simulation sim{1};
    sim::host& at = sim.add_host();
    covey::detail::serving_count serving;
    covey::detail::resource_ledger ledger;
    std::optional<pending_queue> all;
    watcher seen;
    stop_source stop;
    work_item nothing{[](work_item*) {}};
    std::vector<std::string> taken;
    std::vector<std::unique_ptr<task_context>> contexts;
    std::vector<std::unique_ptr<covey::detail::root_task<void>>> running;
};

TEST_CASE("a worker takes the newest call, another peer half of them, the oldest", "[call][offers]") {
    desk d;
    d.add_many(8);
    REQUIRE(d.sim.run_until([&] { return d.waiting() == 8; }, 1s));
    CHECK(d.give(peer_id{2}, 3).calls == 3);
    CHECK(d.give(peer_id{3}, 100).calls == 3);  // half of five
    d.sim.run_for(1s);
    CHECK(d.taken == std::vector<std::string>{"1@2", "2@2", "3@2", "4@3", "5@3", "6@3", "8@1", "7@1"});
    CHECK(d.waiting() == 0);
    CHECK(d.give(peer_id{2}, 3).calls == 0);
    CHECK(d.serving.now() == 0);
}

TEST_CASE("urgent calls go first, and patient ones have their turn", "[call][offers]") {
    desk d;
    for (int i = 1; i <= 20; ++i) d.add(i, priority::high);
    d.add(100, priority::low);
    d.add(101, priority::low);
    REQUIRE(d.sim.run_until([&] { return d.waiting() == 22; }, 1s));
    d.sim.run_for(1s);
    REQUIRE(d.taken.size() == 22);
    const auto place = [&](const std::string& what) { return std::find(d.taken.begin(), d.taken.end(), what) - d.taken.begin(); };
    CHECK(place("100@1") == 8);  // after eight others
    CHECK(place("101@1") == 17);
    CHECK(place("20@1") == 0);
}

TEST_CASE("the oldest call does not wait for ever behind newer ones", "[call][offers]") {
    desk d;
    d.add(0);
    int added = 0;
    // There is always a newer one.
    for (; added < 1000 && std::find(d.taken.begin(), d.taken.end(), "0@1") == d.taken.end(); ++added) {
        d.add(added + 1);
        d.add(added + 1001);
        d.sim.run_until([&, before = d.taken.size()] { return d.taken.size() > before; }, 1s);
    }
    CHECK(added < 100);
    d.sim.run_for(1s);
}

TEST_CASE("a call that is stopped waits no more", "[call][offers]") {
    desk d;
    d.add_many(3);
    REQUIRE(d.sim.run_until([&] { return d.waiting() == 3; }, 1s));
    d.stop.request_stop();
    CHECK(d.waiting() == 0);
    d.sim.run_for(1s);
    std::sort(d.taken.begin(), d.taken.end());
    CHECK(d.taken == std::vector<std::string>{"1!", "2!", "3!"});
    d.add(4);
    d.sim.run_for(1s);
    CHECK(d.taken.back() == "4!");
}

TEST_CASE("what takes less time than its way is not given away", "[call][offers]") {
    desk d;
    const function_entry& f = expose<quick>::entry;
    CHECK(d.all->typical(f) == duration::zero());
    for (int i = 0; i < 100; ++i) d.all->learn(f, 500ns);
    CHECK(d.all->typical(f) == 500ns);
    d.all->await_free_worker();  // the worker has been free a moment ago
    d.sim.run_for(1us);
    for (int i = 0; i < 4; ++i) d.add(i, priority::normal, f);
    d.add(4);
    REQUIRE(d.sim.run_until([&] { return d.waiting() == 5; }, 1s));
    CHECK(d.give(peer_id{2}, 5).calls == 1);
    d.sim.run_for(1s);
    CHECK(std::count(d.taken.begin(), d.taken.end(), "4@2") == 1);
}

TEST_CASE("whoever brings work from elsewhere is told when there is a free worker, or too much to do", "[call][offers]") {
    desk d;
    d.all->await_free_worker();
    d.sim.run_for(1s);
    CHECK(d.seen.free == 1);
    d.add(1);
    d.sim.run_for(1s);
    CHECK(d.seen.free == 1);  // once for each time that it is asked for
    d.all->await_backlog();
    d.add(2);
    d.sim.run_for(1s);
    CHECK(d.seen.backlogs == 0);
    d.add_many(5);
    d.sim.run_for(1s);
    CHECK(d.seen.backlogs == 1);
}

TEST_CASE("calls of several jobs take turns, and each job gives as many", "[call][offers][jobs]") {
    desk d;
    for (int i = 1; i <= 8; ++i) d.add(i);
    for (int i = 101; i <= 104; ++i) d.add(i, priority::low, expose<slow>::entry, 2);
    REQUIRE(d.sim.run_until([&] { return d.waiting() == 12; }, 1s));
    const pending_queue::steal_result both = d.give(peer_id{2}, 4);
    CHECK(both.calls == 4);
    const pending_queue::steal_result second = d.give(peer_id{3}, 4, 2);
    CHECK(second.calls == 1);  // half of what there is
    CHECK(second.job == 2);
    CHECK(d.give(peer_id{3}, 4, 3).calls == 0);
    d.sim.run_for(1s);
    d.all->end_turn();
    d.sim.run_for(1s);
    const auto taken_by = [&](const char* who, bool is_second) {
        return std::count_if(d.taken.begin(), d.taken.end(),
                             [&](const std::string& each) { return each.ends_with(who) && (each.size() > 4) == is_second; });
    };
    CHECK(taken_by("@2", false) == 2);
    CHECK(taken_by("@2", true) == 2);
    CHECK(taken_by("@3", true) == 1);
    // The one that is left of the second job is the second here, though it is patient.
    std::vector<std::string> own;
    std::copy_if(d.taken.begin(), d.taken.end(), std::back_inserter(own), [](const std::string& each) { return each.ends_with("@1"); });
    REQUIRE(own.size() == 7);
    CHECK((own[0] == "104@1" || own[1] == "104@1"));
    CHECK(d.serving.now() == 0);
}

TEST_CASE("a job whose calls are elsewhere has its turn", "[call][offers][jobs]") {
    desk d;
    d.all->await_turn(1, d.at.now());
    d.sim.run_for(1ms);
    CHECK(d.seen.turns.empty());  // a free worker is what counts where there is one job
    d.add_many(10);
    REQUIRE(d.sim.run_until([&] { return d.waiting() == 10; }, 1s));
    d.all->await_turn(2, d.at.now());
    d.sim.run_for(1s);
    CHECK(d.seen.turns == std::vector<std::uint64_t>{2});
    CHECK(d.waiting() != 0);  // the worker is kept free for that job
    d.all->end_turn();
    d.sim.run_for(1s);
    CHECK(d.taken.size() == 10);
    CHECK(d.waiting() == 0);
    CHECK(d.serving.now() == 0);
}

}  // namespace covey_test_offers
