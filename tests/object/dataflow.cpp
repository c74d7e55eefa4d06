// Futures and objects as arguments, on whole peers.
#include <covey/call/spawn.hpp>
#include <covey/call/tell.hpp>
#include <covey/core/random.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/object/remote_object.hpp>
#include <covey/object/spawn_object.hpp>

#include <call/support.hpp>

#include <numeric>
#include <thread>

namespace covey_test_dataflow {

using namespace covey;
using namespace covey_test_call;
using row = std::vector<unsigned>;

counter runs, begun, ended;

unsigned add(unsigned a, unsigned b) {
    runs.add();
    return a + b;
}
row filled(unsigned value, std::size_t size) {
    runs.add();
    return row(size, value);
}
row mix(row a, std::span<const unsigned> b) {
    runs.add();
    a.back() = 3 * a.back() + b.back();
    return a;
}
unsigned sum(const row& all) { return std::accumulate(all.begin(), all.end(), 0U); }
unsigned fail() { throw std::domain_error("no value"); }
task<unsigned> hang() {
    co_await stay(begun, ended);
    co_return 0;
}

}  // namespace covey_test_dataflow

template struct covey::expose<covey_test_dataflow::add>;

namespace covey_test_dataflow {

struct fixture {
    fixture() {
        for (counter* each : {&runs, &begun, &ended}) each->reset();
    }
    /// Calls `f` in a coroutine of the first peer.
    template <class F>
    auto start(F f) {
        return peers[0].run([](F* g) -> task<std::invoke_result_t<F&>> { co_return (*g)(); }(&f));
    }
    template <class T>
    T get(const object_future<T>& result) {
        return peers[0].run(result.get());
    }
    bool keeps_objects(std::size_t index, std::size_t count) {
        const detail::objects& table = *detail::objects::of(service_of<call_service>(peers[index]));
        for (int i = 0; i < 6000 && table.size() != count; ++i) std::this_thread::sleep_for(std::chrono::milliseconds(10));
        return table.size() == count;
    }
    call_options at(std::size_t index) const { return on(peers.id(index), {.idempotent = true}); }

    group peers{3};
};

TEST_CASE_METHOD(fixture, "futures and objects stand for values", "[dataflow]") {
    const call_options where = on(peers.id(GENERATE(0U, 1U)));
    peer& self = peers[0];
    const object<unsigned> ten = self.run(put(10U));
    const auto three = start([&] { return spawn_object(where, add, 1, 2); });
    CHECK(self.run(start([&] { return remote(where, add, spawn(add, 1, 2), 3); })) == 6);
    CHECK(self.run(start([&] { return remote(where, add, spawn(add, three, three), ten); })) == 16);
    CHECK(self.run(remote(where, fn<sum>, std::vector(200, ten))) == 2000);
    CHECK(self.run(remote(where, fn<sum>, std::vector(4, three))) == 12);
    CHECK(*self.run(self.run(three.to_object()).get()) == 3);
    CHECK(*self.run(self.run(remote_object(where, fn<add>, three, ten)).get()) == 13);
    CHECK(three.is_ready());
    CHECK(runs.value() == 6);

    const auto note = [](auto n) { begun.add(static_cast<int>(n)); };
    get(start([&] { return spawn_object(where, note, three); }));
    CHECK(begun.value() == 3);
    self.run(start([&] { return tell(where, add, spawn(add, 1, 2), 3); }));
    CHECK(runs.reaches(8));

    CHECK_THROWS_WITH(remote(add, object<unsigned>(), 1), Catch::Contains("empty object handle"));
    CHECK_THROWS_WITH(remote(add, object_future<unsigned>(), 1), Catch::Contains("empty object_future"));
    CHECK_THROWS_WITH(remote_object(at(1), fn<add>, ten, ten), Catch::Contains("spawn_object"));
}

TEST_CASE_METHOD(fixture, "a call returns several objects, which may hold handles", "[dataflow]") {
    const auto split = [](const object<unsigned>& inner) { return std::tuple(std::vector(50, inner), std::string(5000, 'x'), inner); };
    object<unsigned> seven = peers[0].run(put(7U));
    const auto [many, text, one] = start([&] { return spawn_objects(at(1), split, std::move(seven)); });
    CHECK(peers[0].run(text.to_object()).owner() == peers.id(1));
    CHECK(peers[0].run(remote(at(2), [](std::string_view s) { return s.size(); }, text)) == 5000);
    CHECK(peers[0].run(remote(at(2), fn<sum>, get(many))) == 350);
    CHECK(*peers[0].run(get(one).get()) == 7);
}

TEST_CASE_METHOD(fixture, "intermediate values bypass the caller and are released", "[dataflow]") {
    auto first = start([&] { return spawn_object(at(1), fn<filled>, 1, 100'000); });
    auto second = start([&] { return spawn_object(at(2), fn<mix>, first, first); });
    CHECK(peers[0].run(remote(at(1), fn<sum>, second)) == 100'003);
    CHECK_FALSE(peers[0].run(first.to_object()).is_here());
    CHECK_FALSE(peers[0].run(second.to_object()).is_here());
    first = {};
    CHECK(keeps_objects(1, 0));
    second = {};
    CHECK(keeps_objects(2, 0));
}

TEST_CASE_METHOD(fixture, "a failure reaches the dependent calls without waiting for their other inputs", "[dataflow]") {
    const auto last = start([] { return spawn_object(add, spawn_object(add, spawn_object(fn<hang>), spawn_object(fn<fail>)), 1); });
    CHECK(outcome_of(peers[0], last.get()).message == "no value");
    CHECK(outcome_of(peers[0], remote(add, last, 1)).message == "no value");
    CHECK(outcome_of(peers[0], start([] { return remote(add, spawn(fn<hang>), spawn(fn<fail>)); })).message == "no value");
    CHECK(runs.value() == 0);
}

TEST_CASE_METHOD(fixture, "a call that is cancelled before it starts still finishes", "[dataflow]") {
    const auto cancelled = start([] {
        auto call = spawn_object(fn<hang>);
        call.request_stop();
        return call;
    });
    CHECK(outcome_of(peers[0], cancelled.wait()).stopped);
}

TEST_CASE_METHOD(fixture, "cancellation follows the edges of a long chain", "[dataflow]") {
    auto source = start([&] { return spawn_object(at(1), fn<hang>); });
    auto last = start([&] {
        object_future<unsigned> chain = source;
        for (int i = 0; i < 3000; ++i) chain = spawn_object(add, chain, 1);
        return chain;
    });
    REQUIRE(begun.reaches(1));
    SECTION("downstream") {
        source.request_stop();
        CHECK(outcome_of(peers[0], last.get()).stopped);
    }
    SECTION("upstream, once nothing needs the result") {
        source = {};
        CHECK(peers[0].run(remote(at(1), fn<sum>, row())) == 0);  // a cancellation would have arrived before this
        CHECK(ended.value() == 0);
        last = {};
    }
    CHECK(ended.reaches(1));
    CHECK(runs.value() == 0);
}

TEST_CASE_METHOD(fixture, "a deep random graph is recomputed after its peer is lost", "[dataflow]") {
    constexpr int calls = 150;
    random_source random(1);
    row expected{1, 2, 3};
    const auto cells = start([&] {
        std::vector<object_future<row>> all;
        for (const unsigned each : expected) all.push_back(spawn_object(at(2), fn<filled>, spawn_object(add, each, 0), 1000));
        for (std::size_t i = 0; i < calls; ++i) {
            const std::size_t other = random.below(3);
            all[i % 3] = spawn_object(at(i + 3 < calls ? random.below(3) : 2), fn<mix>, all[(i + 2) % 3], all[other]);
            expected[i % 3] = 3 * expected[(i + 2) % 3] + expected[other];
        }
        return all;
    });
    const auto unrepeatable = start([&] { return spawn_object(on(peers.id(2)), fn<filled>, 1, 1000); });
    const object<row> plain = peers[0].run(unrepeatable.to_object());
    peers[0].run(cells[2].wait());
    peers[2].close();
    runs.reset();

    CHECK(peers[0].run(remote(at(1), fn<mix>, cells[0], cells[1])).back() == 3 * expected[0] + expected[1]);
    CHECK(get(cells[2]).back() == expected[2]);
    CHECK(runs.value() >= calls);
    CHECK(runs.value() < 4 * calls);  // calls share their recomputed inputs
    CHECK(outcome_of(peers[0], unrepeatable.get()).code == errc::object_lost);
    CHECK(outcome_of(peers[0], remote(at(1), fn<sum>, plain)).code == errc::object_lost);
}

}  // namespace covey_test_dataflow
