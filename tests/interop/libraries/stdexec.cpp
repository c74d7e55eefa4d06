// The algorithms and the task type of the real stdexec.
#include <interop/support.hpp>

#include <covey/task/senders.hpp>

#if __has_include(<exec/static_thread_pool.hpp>)  // linters read this file with the stand-in
#include <exec/static_thread_pool.hpp>
#include <exec/when_any.hpp>

#include <mutex>
#include <set>
#include <thread>

namespace covey_test_interop {

namespace ex = stdexec;

static_assert(ex::scheduler<sender_scheduler> && ex::sender_of<task<int>, ex::set_value_t(int)>);

// [senders]
int from_a_thread(covey::peer& self) {
    auto both = stdexec::when_all(covey::remote(covey::fn<twice>, 1), covey::remote(covey::fn<twice>, 2)) | stdexec::then(std::plus());
    return std::get<0>(*stdexec::sync_wait(stdexec::starts_on(covey::sender_scheduler(self), std::move(both))));
}

covey::task<std::vector<int>> from_a_task() {
    const auto square = [](std::size_t i, std::vector<int>& all) { all[i] *= all[i]; };
    co_return co_await covey::from_sender(stdexec::just(std::vector{1, 2, 3}) | stdexec::bulk(stdexec::par, std::size_t{3}, square));
}
// [/senders]

TEST_CASE("stdexec's algorithms compose calls", "[interop][senders]") {
    two_peers mesh;
    const sender_scheduler here(mesh.self());
    const auto call = [&mesh](int x) { return remote(mesh.other(), fn<twice>, x); };
    const auto value = [](auto sender) { return std::get<0>(ex::sync_wait(std::move(sender)).value()); };
    CHECK(from_a_thread(mesh.self()) == 6);
    CHECK(mesh.self().run(from_a_task()) == std::vector{1, 4, 9});
    CHECK(value(ex::schedule(here) | ex::then([] { return 5; }) | ex::let_value(call)) == 10);
    CHECK(value(mesh.self().remote(mesh.other(), fn<twice>, 7)) == 14);
    CHECK(value(ex::starts_on(here, call(-1) | ex::upon_error([](const std::exception_ptr&) { return 9; }))) == 9);
    CHECK(mesh.self().run(from_sender(ex::when_all(call(1), call(2)))) == std::tuple(2, 4));

    // The failure of one call stops the other.
    const auto fail_later = []() -> task<void> {
        while (begun.value() == 0) co_await schedule_after(std::chrono::milliseconds(1));
        throw std::range_error("late");
    };
    CHECK_THROWS_AS(ex::sync_wait(ex::starts_on(here, ex::when_all(remote(mesh.other(), fn<stay>), fail_later()))), std::range_error);
    CHECK(was_stopped.reaches(1));
}

TEST_CASE("a task awaits stdexec's senders, and stdexec's task awaits a call", "[interop][senders]") {
    two_peers mesh;
    exec::static_thread_pool theirs(2);
    CHECK(mesh.self().run(from_sender(ex::on(theirs.get_scheduler(), ex::just(3) | ex::then(twice)))) == 6);
    CHECK(outcome_of(mesh.self(), from_sender(ex::just_stopped())).stopped);
    CHECK_THROWS_AS(mesh.self().run(from_sender(ex::just_error(std::make_error_code(std::errc::io_error)))), std::system_error);

    const auto their_task = [](peer* self, call_options other) -> ex::task<int> { co_return co_await self->remote(other, fn<twice>, 8); };
    CHECK(std::get<0>(ex::sync_wait(their_task(&mesh.self(), mesh.other())).value()) == 16);
#ifndef __clang__  // there stdexec's let_value cannot connect the sender that its task_scheduler gives to a domain's bulk
    CHECK(mesh.self().run(from_sender(their_task(&mesh.self(), mesh.other()))) == 16);
#endif

    const auto their_wait = [](peer* self, call_options other) -> ex::task<void> { co_await self->remote(other, fn<stay>); };
    auto once_begun = ex::schedule(theirs.get_scheduler()) | ex::then([] { begun.reaches(1); });
    ex::sync_wait(exec::when_any(their_wait(&mesh.self(), mesh.other()), once_begun));
    CHECK(was_stopped.reaches(1));
}

TEST_CASE("stdexec's bulk runs on several of the pool's workers", "[interop][senders]") {
    pool workers({.threads = 2});
    const sender_scheduler on(workers);
    std::mutex mutex;
    std::set<std::thread::id> threads;
    const auto note = [&](int) {
        std::unique_lock lock(mutex);
        if (workers.on_worker()) threads.insert(std::this_thread::get_id());
        const bool is_alone = threads.size() < 2;
        lock.unlock();
        if (is_alone) std::this_thread::sleep_for(std::chrono::milliseconds(1));
    };
    ex::sync_wait(ex::schedule(on) | ex::bulk(ex::par, 50'000, note));
    CHECK(std::exchange(threads, {}).size() == 2);
    ex::sync_wait(ex::starts_on(on, ex::just() | ex::bulk(ex::par, 50'000, note)));
    CHECK(std::exchange(threads, {}).size() == 2);
    sync_wait(workers, from_sender(ex::just() | ex::bulk(ex::par, 50'000, note)));
    CHECK(threads.size() == 2);
}

}  // namespace covey_test_interop
#endif
