#include "support.hpp"

#include <covey/stop_token.hpp>

#include <condition_variable>
#include <thread>

namespace covey_test_interop {

/// Blocks until it is stopped, unless x is 0.
int block(const std::stop_token& stop, int x) {
    if (x == 0) return stop.stop_requested() ? -1 : 1;
    std::mutex mutex;
    std::unique_lock lock(mutex);
    begun.add();
    std::condition_variable_any().wait_for(lock, stop, patience, [] { return false; });
    was_stopped.add(stop.stop_requested() ? 1 : 0);
    return x;
}

task<int> block_later(std::stop_token stop, int x) {
    co_await schedule();
    co_return block(stop, x);
}

struct blocker {
    int run(std::stop_token stop, int x) const { return block(std::stop_token(std::move(stop)), x + offset); }
    int offset = 0;
};

task<int> through_object(call_options where, int x) {
    const object<int> result = co_await remote_object(where, fn<block>, x);
    co_return *co_await result.get();
}

TEST_CASE("a std::stop_token cancels a call, and reaches a function that takes one", "[interop]") {
    two_peers mesh;
    const call_options where = on(mesh.id(GENERATE(0U, 1U)));
    const auto actor = mesh.self().run(spawn_actor<blocker>({.target = where.target}));
    const std::array<std::function<task<int>(int)>, 6> ways{
        [&](int x) { return remote(where, fn<block>, x); },
        [&](int x) { return remote(where, fn<block_later>, x); },
        [&](int x) { return remote(where, [](const std::stop_token& stop, int y) { return block(stop, y); }, x); },
        [&](int x) { return remote(where, fn<&blocker::run>, blocker(), x); },
        [&](int x) { return actor.call<&blocker::run>(x); },
        [&](int x) { return through_object(where, x); }};
    int count = 0;
    for (const auto& call : ways) {
        INFO(++count);
        std::stop_source source;
        CHECK(mesh.self().run(stop_when(call(0), source.get_token())) == 1);
        const std::jthread stopper([&] { begun.reaches(count) && source.request_stop(); });
        const auto ended = outcome_of(mesh.self(), stop_when(call(1), source.get_token()));
        CHECK((ended.stopped || ended.ended));
        CHECK(was_stopped.reaches(count));
    }
}

// [stop]
long count_up(const std::stop_token& stop, long limit) {  // the caller does not pass the token
    long n = 0;
    while (n < limit && !stop.stop_requested()) ++n;
    return n;
}

covey::task<long> count_until(std::stop_token user_quits) {
    co_return co_await covey::stop_when(covey::remote(covey::fn<count_up>, 1000), std::move(user_quits));
}
// [/stop]

TEST_CASE("a std::stop_token that is stopped already keeps a call from starting", "[interop]") {
    two_peers mesh;
    const std::stop_source source;
    std::stop_source(source).request_stop();
    CHECK(outcome_of(mesh.self(), stop_when(remote(mesh.other(), fn<stay>), source.get_token())).stopped);
    CHECK(mesh.self().run(count_until({})) == 1000);
    CHECK(begun.value() == 0);
}

}  // namespace covey_test_interop
