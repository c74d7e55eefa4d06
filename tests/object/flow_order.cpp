// How many results a dataflow graph keeps at a time.
#include <covey/call/map.hpp>
#include <covey/object/spawn_object.hpp>

#include <call/support.hpp>

#include <atomic>
#include <numeric>
#include <thread>
#include <utility>

namespace covey_test_flow_order {

using namespace covey;
using namespace covey_test_call;
using namespace std::chrono_literals;
using block = std::vector<int>;
using block_future = object_future<block>;

constexpr int count = 256;
constexpr std::size_t elements = 16 << 10;  // 64 KiB

counter alive;  // blocks that have been made, and that a call will read
/// Another peer can run loads while their caller is preempted, and no order can prefer consumers that do not exist yet.
std::atomic<bool> lacks_consumers{false};

/// Negative values make tiny blocks.
block load(int value) {
    if (value < 0) return block(1, 0);
    while (lacks_consumers) std::this_thread::sleep_for(100us);
    alive.add();
    return block(elements, value);
}
int first(std::span<const int> in) {
    if (in.size() == elements) alive.add(-1);
    return in[0];
}
block doubled(std::span<const int> in) { return load(2 * first(in)); }
block sum(std::span<const int> a, std::span<const int> b) { return load(first(a) + first(b)); }
block offset(std::span<const int> base, int by) { return load(base[0] + by); }

task<int> total(std::vector<object_future<int>> parts) {
    int all = 0;
    for (const object_future<int>& each : parts) all += co_await each.get();
    co_return all;
}

std::vector<block_future> loads(const call_options& how = {}) {
    std::vector<block_future> all;
    all.reserve(count);
    for (int i = 0; i < count; ++i) all.push_back(spawn_object(how, fn<load>, i));
    return all;
}
/// Consumes the blocks one by one.
task<int> total_of(std::vector<block_future> blocks, const call_options& how = {}) {
    std::vector<object_future<int>> parts;
    parts.reserve(blocks.size());
    for (const block_future& each : blocks) parts.push_back(spawn_object(how, fn<first>, each));
    blocks.clear();
    lacks_consumers = false;
    return total(std::move(parts));
}

constexpr int sum_of_loads = count * (count - 1) / 2;

// Each graph adds up the loads. The producers are all made before their consumers, which is the worst order.

task<int> pairs(peer_id) { return total_of(loads()); }
task<int> targeted(peer_id other) { return total_of(loads(on(other)), on(other)); }
task<int> consumers_need_resources(peer_id) { return total_of(loads(), {.cores = 1}); }
task<int> large_after_small(peer_id) {
    co_await spawn_object(fn<load>, -1).wait();
    task<int> rest = total_of(loads());
    co_return co_await std::move(rest);
}
task<int> chains(peer_id) {
    std::vector<block_future> all = loads();
    for (int step = 0; step < 3; ++step) {
        for (block_future& each : all) each = spawn_object(fn<doubled>, each);
    }
    task<int> rest = total_of(std::move(all));
    co_return co_await std::move(rest) / 8;
}
task<int> tree(peer_id) {
    std::vector<block_future> all = loads();
    for (std::size_t half = count / 2; half != 0; half /= 2) {
        for (std::size_t i = 0; i < half; ++i) all[i] = spawn_object(fn<sum>, all[i], all[i + half]);
        all.resize(half);
    }
    return total_of(std::move(all));
}
task<int> fold_of(std::vector<block_future> all) {
    for (std::size_t i = 1; i < all.size(); ++i) all[0] = spawn_object(fn<sum>, all[i], all[0]);
    all.resize(1);
    return total_of(std::move(all));
}
task<int> fold(peer_id) { return fold_of(loads()); }
/// Ends once the other loads have come to a halt, like one whose thread is preempted.
block slow_load(int value) {
    for (int before = -1; std::exchange(before, alive.value()) != alive.value();) std::this_thread::sleep_for(100ms);
    return load(value);
}
task<int> fold_with_slow_input(peer_id other) {
    std::vector<block_future> all{spawn_object(on(other), fn<slow_load>, 0)};
    for (int i = 1; i < count; ++i) all.push_back(spawn_object(fn<load>, i));
    return fold_of(std::move(all));
}
task<int> diamonds(peer_id) {
    std::vector<block_future> left = loads(), right;
    for (const block_future& each : left) right.push_back(spawn_object(fn<offset>, each, 0));
    for (block_future& each : left) each = spawn_object(fn<doubled>, each);
    for (std::size_t i = 0; i < left.size(); ++i) left[i] = spawn_object(fn<sum>, left[i], right[i]);
    right.clear();
    task<int> rest = total_of(std::move(left));
    co_return co_await std::move(rest) / 3;
}
task<int> fan_out(peer_id) {
    const block_future base = spawn_object(fn<load>, 0);
    std::vector<block_future> all;
    all.reserve(count);
    for (int i = 0; i < count; ++i) all.push_back(spawn_object(fn<offset>, base, i));
    alive.add(-1);
    return total_of(std::move(all));
}
task<int> consumers_come_late(peer_id) {
    std::vector<block_future> all = loads();
    co_await schedule_after(100ms);
    int result = 0;
    for (block_future& each : all) {
        result += co_await remote(fn<first>, each);
        each = {};
    }
    co_return result;
}
task<int> mapped(peer_id) {
    const std::vector<int> parts = co_await map(loads(), fn<first>);
    co_return std::accumulate(parts.begin(), parts.end(), 0);
}

task<int> start(task<int> (*graph)(peer_id), peer_id other) { co_return co_await graph(other); }

/// The budget is 64 blocks, a quarter of the loads.
peer_config small_store() {
    peer_config config;
    config.object_memory_max = 64 * elements * sizeof(int);
    return config;
}

TEST_CASE("dataflow runs consumers before more producers", "[dataflow]") {
    const std::size_t size = GENERATE(1U, 2U);
    group peers(size);
    int number = 0;
    for (const auto graph : {pairs, targeted, consumers_need_resources, large_after_small, chains, tree, diamonds, fan_out}) {
        INFO("graph " << number++ << " on " << size << " peers");
        if (graph == consumers_need_resources && size > 1) continue;  // another lane's backlog is bounded in bytes, as tested below
        lacks_consumers = true;
        alive.reset();
        CHECK(peers[0].run(start(graph, peers.id(size - 1))) == sum_of_loads);
        CHECK(alive.value() == 0);
        CHECK(alive.most() <= count / 4);
    }
}

TEST_CASE("dataflow holds producers back at its share of the object memory", "[dataflow]") {
    const std::size_t size = GENERATE(1U, 2U);
    group peers(size, small_store());
    int number = 0;
    for (const auto graph :
         {pairs, consumers_need_resources, large_after_small, tree, fold, consumers_come_late, mapped, fold_with_slow_input}) {
        INFO("graph " << number++ << " on " << size << " peers");
        alive.reset();
        CHECK(peers[0].run(start(graph, peers.id(size - 1))) == sum_of_loads);
        CHECK(alive.value() == 0);
        CHECK(alive.most() <= 32 * static_cast<int>(size));  // a third of the budget of each peer, and the calls in flight
    }
}

task<void> keep_all(bool polls) {
    const std::vector<block_future> all = loads();
    for (const block_future& each : all) {
        while (polls && !each.is_ready()) co_await schedule();
        co_await each.wait();
    }
}
task<block> nested(int depth) {
    if (depth == 0) co_return block(elements, 1);
    std::vector<block_future> children(3);
    for (block_future& each : children) each = spawn_object(fn<nested>, depth - 1);
    block result(elements);
    for (const block_future& each : children) {
        const block child = co_await each.get();
        result[0] += child[0];
    }
    co_return result;
}

TEST_CASE("dataflow finishes graphs that need more than that share", "[dataflow]") {
    group peers(2, small_store());
    alive.reset();
    peers[0].run(keep_all(false));
    peers[0].run(keep_all(true));
    CHECK(alive.value() == 2 * count);
    CHECK(peers[0].run(nested(4))[0] == 81);
}

TEST_CASE("held dataflow calls start eventually, and do not delay the end of their peer", "[dataflow][waits]") {
    std::vector<block_future> all;
    {
        group peers(1, small_store());
        alive.reset();
        all = peers[0].run([]() -> task<std::vector<block_future>> { co_return loads(); }());
        CHECK(alive.reaches(64 / 3));
        std::this_thread::sleep_for(200ms);
        CHECK(alive.reaches(alive.value() + 1));
        CHECK(alive.value() < count);
    }
    CHECK(all.back().is_ready());
}

}  // namespace covey_test_flow_order
