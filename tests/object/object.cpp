// Objects of whole peers over real sockets: seen by others, sent on, kept as long as anybody refers to them, and not longer.
#include <covey/object/detail/objects.hpp>
#include <covey/object/object.hpp>

#include <covey/call/remote.hpp>
#include <covey/task/schedule.hpp>

#include <call/support.hpp>

#include <algorithm>
#include <map>
#include <numeric>
#include <string>
#include <vector>

namespace covey_test_object {

using namespace covey;
using covey_test_call::group;
using covey_test_call::outcome;
using covey_test_call::outcome_of;
using covey_test_call::patience;
using namespace std::chrono_literals;

struct place {
    int x = 0;
    double y = 0;
    friend bool operator==(const place&, const place&) = default;
};

/// Objects that a peer has or refers to.
std::size_t count_objects(peer& p) { return detail::objects::of(service_of<call_service>(p))->size(); }
/// Waits until there are so many.
bool sinks_to(peer& p, std::size_t n) {
    return p.run([](peer& of, std::size_t wanted) -> task<bool> {
        for (int i = 0; i < 6000 && count_objects(of) != wanted; ++i) co_await schedule_after(10ms);
        co_return count_objects(of) == wanted;
    }(p, n));
}

std::vector<int> numbers(std::size_t n) {
    std::vector<int> all(n);
    std::iota(all.begin(), all.end(), 1);
    return all;
}

task<long> sum_of(object<std::vector<int>> o) {
    const auto view = co_await o.get();
    co_return std::accumulate(view->begin(), view->end(), 0L);
}
template <class T>
task<T> value_of(object<T> o) {
    const object_view<T> view = co_await o.get();
    co_return *view;
}

TEST_CASE("a peer sees what it has put, in its own form", "[object]") {
    group peers(1);
    peers[0].run([]() -> task<void> {
        const std::vector<int> three{1, 2, 3};
        const object<std::vector<int>> v = co_await put(three);
        const object_view<std::vector<int>> view = co_await v.get();
        const std::span<const int> seen = view;
        CHECK(std::equal(seen.begin(), seen.end(), three.begin(), three.end()));
        CHECK(v.size_bytes() == 3 * sizeof(int));
        const auto text = co_await (co_await put(std::string("text"))).get();
        CHECK(*text == "text");
        const place here{3, 0.5};
        const auto plain = co_await (co_await put(here)).get();
        CHECK(*plain == here);
        using table = std::map<std::string, std::vector<int>>;
        const table lists{{"a", {1}}, {"b", {2, 3}}};
        const object<table> t = co_await put(lists);
        const auto one = co_await t.get(), other = co_await t.get();
        CHECK(*one == lists);
        CHECK(&*one == &*other);  // decoded once
        const auto flags = co_await (co_await put(std::vector<bool>(3, true))).get();
        CHECK(flags->at(0));
        const auto nothing = co_await (co_await put(std::vector<int>())).get();
        CHECK(nothing->empty());
    }());
    CHECK(count_objects(peers[0]) == 0);
}

TEST_CASE("a buffer becomes an object where it is", "[object]") {
    group peers(1);
    peers[0].run([]() -> task<void> {
        buffer<float> b = allocate<float>(1'000'000);
        const float* const where = b.data();
        std::fill(b.begin(), b.end(), 2.5f);
        const object<std::vector<float>> o = co_await put(std::move(b));
        const auto view = co_await o.get();
        CHECK(view->data() == where);
        CHECK(view->size() == 1'000'000);
        CHECK(view->back() == 2.5f);
    }());
}

TEST_CASE("other peers get objects of any size, as arguments and as results", "[object]") {
    group peers(3);
    for (const std::size_t n : {0u, 1u, 16'383u, 16'384u, 262'144u, 262'145u, 3'000'000u}) {
        const auto [sum, again] = peers[0].run([](group& all, std::size_t count) -> task<std::pair<long, long>> {
            const object<std::vector<int>> o = co_await put(numbers(count));
            const long there = co_await remote(on(all.id(1)), fn<sum_of>, o);
            const auto made = co_await remote(on(all.id(2)), [](std::size_t k) { return put(numbers(k)); }, count);
            co_return std::pair(there, co_await sum_of(made));
        }(peers, n));
        const long all = static_cast<long>(n) * static_cast<long>(n + 1) / 2;
        CHECK(sum == all);
        CHECK(again == all);
    }
    for (std::size_t i = 0; i < 3; ++i) CHECK(sinks_to(peers[i], 0));
}

TEST_CASE("an object stays as long as a handle of it is anywhere", "[object][waits]") {
    group peers(3);
    // Peer 0 makes it and forgets it; peer 1 hands it on and forgets it; peer 2 reads it when both have long done so.
    const long sum = peers[2].run([](group& all) -> task<long> {
        const object<std::vector<int>> o = co_await remote(
            on(all.id(1)),
            [](peer_id maker) -> task<object<std::vector<int>>> {
                co_return co_await remote(on(maker), [](std::size_t k) { return put(numbers(k)); }, std::size_t{100'000});
            },
            all.id(0));
        while (count_objects(all[1]) != 0) co_await schedule_after(1ms);
        CHECK(count_objects(all[0]) == 1);
        CHECK(o.owner() == all.id(0));
        co_return co_await sum_of(o);
    }(peers));
    CHECK(sum == 100'000L * 100'001 / 2);
    CHECK(sinks_to(peers[0], 0));
}

TEST_CASE("nobody else can make a peer forget what it has itself", "[object]") {
    group peers(1);
    const auto make = []() -> task<object<std::string>> { co_return co_await put(std::string("small")); };
    const object<std::string> o = peers[0].run(make());
    CHECK(detail::objects::of(service_of<call_service>(peers[0]))->let_go(o.state()->id()));
    CHECK(peers[0].run(value_of(o)) == "small");
}

TEST_CASE("handles lie in other objects, which keep theirs", "[object]") {
    group peers(3);
    using parts = std::vector<object<std::vector<int>>>;
    const long sum = peers[2].run([](group& all) -> task<long> {
        object<parts> whole = co_await remote(
            on(all.id(0)),
            [](int n) -> task<object<parts>> {
                parts made;
                for (int i = 0; i < n; ++i) made.push_back(co_await put(numbers(1000)));
                co_return co_await put(std::move(made));
            },
            10);
        CHECK(count_objects(all[0]) == 11);
        const parts inner = co_await value_of(whole);
        whole.release();
        while (count_objects(all[0]) != 10) co_await schedule_after(1ms);
        long total = 0;
        for (const auto& each : inner) total += co_await remote(on(all.id(1)), fn<sum_of>, each);
        co_return total;
    }(peers));
    CHECK(sum == 10 * 500'500L);
    CHECK(sinks_to(peers[0], 0));
}

TEST_CASE("a view stays when handles, owner and peer have gone", "[object]") {
    std::optional<object_view<std::vector<int>>> kept;
    std::optional<object<std::vector<int>>> handle;
    {
        group peers(2);
        handle = peers[0].run(remote(on(peers.id(1)), [](std::size_t k) { return put(numbers(k)); }, std::size_t{100'000}));
        const outcome lost = [&] {
            const object<std::vector<int>> other =
                peers[0].run(remote(on(peers.id(1)), [](std::size_t k) { return put(numbers(k)); }, std::size_t{10}));
            kept = peers[0].run(handle->get());
            peers[1].close();  // without a word
            peers.destroy(1);
            return outcome_of(peers[0], other.get());
        }();
        CHECK(lost.code == errc::object_lost);
        CHECK(kept->operator*().back() == 100'000);
    }
    CHECK((*kept)->front() == 1);
}

TEST_CASE("an object with replicas outlives its owner, with what it refers to", "[object]") {
    group peers(4);
    using parts = std::vector<object<std::vector<int>>>;
    // Peer 3 makes them and is gone; which of the others has copies is by chance.
    auto [large, whole] = peers[0].run(remote(on(peers.id(3)), []() -> task<std::pair<object<std::vector<int>>, object<parts>>> {
        parts inner;
        for (int i = 0; i < 3; ++i) inner.push_back(co_await put(numbers(1000), {.replicas = 2}));
        auto outer = co_await put(std::move(inner), {.replicas = 2});
        co_return std::pair(co_await put(numbers(700'000), {.replicas = 2}), std::move(outer));
    }));
    const std::vector<peer_id> where = peers[0].run(large.where());
    CHECK(where.size() == 3);
    CHECK(where.front() == peers.id(3));
    peers.destroy(3);
    CHECK(peers[0].run(sum_of(large)) == 700'000L * 700'001 / 2);
    const long sum = peers[0].run([](group& all, object<parts> from) -> task<long> {
        const parts inner = co_await value_of(from);
        from.release();
        long total = 0;
        for (const auto& each : inner) total += co_await remote(on(all.id(1)), fn<sum_of>, each);
        co_return total;
    }(peers, std::move(whole)));
    CHECK(sum == 3 * 500'500L);  // that the copies go in the end, half a minute later, the simulator sees
}

TEST_CASE("who leaves hands over what others refer to", "[object]") {
    group peers(3);
    using parts = std::vector<object<std::vector<int>>>;
    auto whole = peers[0].run(remote(on(peers.id(2)), []() -> task<object<parts>> {
        parts inner;
        for (int i = 0; i < 20; ++i) inner.push_back(co_await put(numbers(i % 2 == 0 ? 100 : 100'000)));
        co_return co_await put(std::move(inner));
    }));
    const peer_id left = peers.id(2);
    peers.destroy(2);  // leaves first
    const std::vector<peer_id> where = peers[0].run(whole.where());
    CHECK(!where.empty());
    CHECK(std::find(where.begin(), where.end(), left) == where.end());
    const parts inner = peers[0].run(value_of(whole));
    long sum = 0;
    for (const auto& each : inner) sum += peers[1].run(remote(on(peers.id(0)), fn<sum_of>, each));
    CHECK(sum == 10 * (5'050L + 100'000L * 100'001 / 2));
}

TEST_CASE("copies go with the object, and more than there can be are refused", "[object]") {
    group peers(3);
    auto o = peers[0].run(put(numbers(100'000), {.replicas = 2}));
    CHECK(count_objects(peers[1]) == 1);
    CHECK(count_objects(peers[2]) == 1);
    o.release();
    for (std::size_t i = 0; i < 3; ++i) CHECK(sinks_to(peers[i], 0));
    const outcome few = outcome_of(peers[0], put(numbers(10), {.replicas = 3}));
    CHECK(few.code == errc::unreachable);
    CHECK(few.text.find("3 object replicas requested, 2 stored") != std::string::npos);
    CHECK(outcome_of(peers[0], put(numbers(10), {.replicas = 4})).code == errc::bad_argument);
    for (std::size_t i = 0; i < 3; ++i) CHECK(sinks_to(peers[i], 0));
}

TEST_CASE("what cannot be read is an error that says so", "[object]") {
    group peers(1);
    const outcome none = outcome_of(peers[0], []() -> task<void> { static_cast<void>(co_await object<int>().get()); }());
    CHECK(none.code == errc::bad_argument);
    const outcome small = outcome_of(peers[0], []() -> task<void> {
        const auto o = co_await put(numbers(3));
        std::vector<int> room(2);
        static_cast<void>(co_await o.get_into(room));
    }());
    CHECK(small.code == errc::bad_argument);
    CHECK(small.text.find("3 elements, the destination 2") != std::string::npos);
}

}  // namespace covey_test_object
