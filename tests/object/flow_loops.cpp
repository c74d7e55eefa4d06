// Dataflow in loops: values that are decoded once, and chains that are checkpointed.
#include <covey/core/detail/process_limits.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/object/spawn_object.hpp>

#include <call/support.hpp>

#include <malloc.h>

#include <algorithm>
#include <atomic>
#include <cstdlib>
#include <memory>
#include <thread>
#include <vector>

namespace covey_test_flow_loops {

std::atomic<int> decodings{0}, alive{0}, steps{0};

struct table {
    table() { ++alive; }
    table(const table& other) : items(other.items) { ++alive; }
    table& operator=(const table&) = default;
    ~table() { --alive; }

    std::vector<int> items;
};

}  // namespace covey_test_flow_loops

template <>
struct covey::wire::layout<covey_test_flow_loops::table> {
    using parts = type_list<std::vector<int>>;

    template <class Out>
    static void save(Out& out, const covey_test_flow_loops::table& all) {
        out(all.items);
    }
    template <class In>
    static void load(In& in, covey_test_flow_loops::table& all) {
        ++covey_test_flow_loops::decodings;
        in(all.items);
    }
};

namespace covey_test_flow_loops {

using namespace covey;
using namespace std::chrono_literals;
using covey_test_call::group;
using row = std::vector<unsigned>;

int look_up(const std::vector<int>& offsets, const table& all) { return all.items.at(static_cast<std::size_t>(offsets.at(1))); }
int spoil(table all) { return ++all.items[0]; }
struct pointing {
    std::vector<int> padding;
    std::shared_ptr<int> count;
};
int raise_through_const(const pointing& p) { return ++*p.count; }

task<int> read_often(peer_id where, std::size_t size) {
    object<table> stored;
    {
        table all;
        all.items.assign(size, 3);
        stored = co_await put(all);
    }
    const std::vector<object<int>> offsets{co_await put(0), co_await put(0)};
    int sum = 0;
    for (int i = 0; i < 20; ++i) {
        sum += co_await remote(on(where), fn<look_up>, offsets, stored);
        if (i == 10) sum += co_await remote(on(where), fn<spoil>, stored);
    }
    const object<pointing> shared = co_await put(pointing{std::vector<int>(1000), std::make_shared<int>(0)});
    for (int i = 0; i < 3; ++i) sum += co_await remote(on(where), fn<raise_through_const>, shared);
    co_return sum;
}

TEST_CASE("a peer decodes a value once for the readers that cannot change it", "[dataflow]") {
    group peers(2);
    decodings = 0;
    CHECK(peers[0].run(read_often(peers.id(GENERATE(0U, 1U)), 10'000)) == 20 * 3 + 4 + 3);
    CHECK(decodings == 2);
}

TEST_CASE("a decoded value ends soon after its object, and is not kept beyond the budget", "[dataflow][waits]") {
    peer_config config;
    config.object_memory_max = 4 << 20;
    group peers(1, config);
    peers[0].run(read_often(peers.id(0), 10'000));
    for (int i = 0; i < 6000 && alive != 0; ++i) std::this_thread::sleep_for(10ms);
    CHECK(alive == 0);
    decodings = 0;
    peers[0].run(read_often(peers.id(0), 300'000));
    CHECK(decodings == 21);
}

row advance(row state) {
    ++steps;
    state.back() = 3 * state.back() + 1;
    return state;
}

struct chain {
    /// Runs so many more steps at that peer.
    task<void> extend(peer_id where, int count, std::size_t size) {
        if (!last) last = object_future<row>(row(size, 0));
        for (int i = 0; i < count; ++i) {
            last = spawn_object(on(where, {.idempotent = true}), fn<advance>, last);
            expected = 3 * expected + 1;
            co_await last.wait();
        }
    }

    object_future<row> last;
    unsigned expected = 0;
};

/// mallinfo2 does not see a sanitizer's heap.
TEST_CASE("a long chain keeps the caller's memory and the cost of a kill bounded", "[dataflow]") {
    const char* const asked = std::getenv("COVEY_TEST_CHAIN_STEPS");
    const int count = asked != nullptr ? std::atoi(asked) : 2000;
    group peers(3, {}, 1);
    chain loop;
    peers[0].run(loop.extend(peers.id(2), std::max(1024, count / 1024 * 256), 1000));  // fills the pools
    const std::size_t before = mallinfo2().uordblks;
    peers[0].run(loop.extend(peers.id(2), count, 1000));
    CHECK(mallinfo2().uordblks < before + 1'000'000);
    peers[2].close();
    steps = 0;
    CHECK(peers[0].run(loop.last.get()).back() == loop.expected);
    CHECK(steps == count % 256);
}

TEST_CASE("beyond the limit of lineage, a result survives its peer at any size", "[dataflow]") {
    const std::size_t size = GENERATE(1000U, 400'000U);
    group peers(3, {}, 1);
    auto& limit = detail::process_limits::lineage_bytes_max.value;
    const std::size_t usual = limit.exchange(0);
    chain loop;
    peers[0].run(loop.extend(peers.id(2), 5, size));
    limit = usual;
    peers[2].close();
    steps = 0;
    CHECK(peers[0].run(loop.last.get()).back() == loop.expected);
    CHECK(steps == 0);
}

}  // namespace covey_test_flow_loops
