// The bytes that map and its relatives hold at a time.
#include <covey/call/map.hpp>
#include <covey/place/reduce.hpp>

#include <call/support.hpp>

#include <map>
#include <ranges>

namespace covey_test_map_bytes {

using namespace covey;
using namespace covey_test_call;
using namespace std::chrono_literals;

// A peer of 16 MiB has 2 MiB for the inputs of its maps and as much for their results, which is under 8 blocks.
constexpr std::size_t block_bytes = 256 << 10;
constexpr int window = 8;

peer_config small_peer() {
    peer_config config;
    config.memory_mib = 16;
    return config;
}

counter alive;  // blocks that have been made and not yet used

/// Negative numbers make empty blocks.
std::string make(int n) {
    if (n < 0) return {};
    alive.add();
    return std::string(block_bytes, 'x');
}
std::size_t use(const std::string& block) {
    if (!block.empty()) alive.add(-1);
    return block.size() / block_bytes;
}
task<std::size_t> use_slowly(std::string block) {
    co_await schedule_after(1ms);
    co_return use(block);
}

stream<std::string> blocks(int first, int end) {
    for (int i = first; i < end; ++i) {
        co_await schedule();
        co_yield make(i);
    }
}

task<std::size_t> read_slowly(stream<std::pair<std::size_t, std::string>> results) {
    std::size_t count = 0;
    while (const auto each = co_await results.next()) {
        if (!each->second.empty()) co_await schedule_after(1ms);
        count += use(each->second);
    }
    co_return count;
}

TEST_CASE("a map reads large inputs only as memory allows", "[call][map]") {
    group peers(2, small_peer());
    const int first = GENERATE(0, -300);
    const map_options options{.in_flight = GENERATE(0U, 200U)};
    alive.reset();
    const auto lazy = std::views::iota(first, 60) | std::views::transform(&make);
    CHECK(peers[0].run(map(lazy, fn<use_slowly>, options)).back() == 1);
    CHECK(peers[0].run(map_reduce(blocks(first, 60), fn<use_slowly>, std::size_t{0}, std::plus{}, options)) == 60);
    CHECK(alive.value() == 0);
    CHECK(alive.most() <= window + 1);
}

TEST_CASE("a map makes large results only as they are read", "[call][map]") {
    SECTION("also after many small ones") {
        group peers(1, small_peer());
        alive.reset();
        const map_options options{.in_flight = GENERATE(0U, 200U)};
        CHECK(peers[0].run(read_slowly(map_as_completed(std::views::iota(-500, 100), fn<make>, options))) == 100);
        CHECK(alive.most() <= window + 1);  // and the one that the reader has
    }
    SECTION("on other peers") {
        group peers(3, small_peer());
        alive.reset();
        CHECK(peers[0].run(read_slowly(map_as_completed(std::views::iota(0, 100), fn<make>))) == 100);
        const auto add = [](std::size_t& sum, const std::string& block) { sum += use(block); };
        CHECK(peers[0].run(map_reduce(std::views::iota(0, 100), fn<make>, std::size_t{0}, add)) == 100);
        CHECK(alive.most() <= window + 1);
    }
}

TEST_CASE("the maps of a peer share its memory, and each makes progress", "[call][map]") {
    group peers(1, small_peer());
    alive.reset();
    const auto read_six = []() -> task<std::vector<std::size_t>> {
        std::vector<task<std::size_t>> readers(6);
        for (task<std::size_t>& each : readers) each = read_slowly(map_as_completed(std::views::iota(0, 30), fn<make>));
        co_return co_await when_all(std::move(readers));
    };
    CHECK(peers[0].run(read_six()) == std::vector<std::size_t>(6, 30));
    CHECK(alive.most() <= window + 6 * 4);  // each may have 1 MiB whatever the others have
}

TEST_CASE("a map passes values larger than its window one at a time, and can be abandoned", "[call][map]") {
    group peers(2, small_peer());
    const auto echo = [](const std::string& text) { return text; };
    const std::vector<std::string> huge(4, std::string(3 << 20, 'x'));
    CHECK(peers[0].run(read_slowly(map_as_completed(huge, echo))) == 48);

    peers[0].run([]() -> task<void> {
        auto results = map_as_completed(std::views::iota(0, 1000), fn<make>);
        for (int i = 0; i < 20; ++i) static_cast<void>(co_await results.next());
    }());
    CHECK(peers[0].drain(patience));
}

TEST_CASE("reduce cuts its pieces by bytes", "[call][map]") {
    group peers(1, small_peer());
    alive.reset();
    const auto join = [](const std::string& a, const std::string& b) {
        use(a);
        use(b);
        return std::string();
    };
    peers[0].run(covey::reduce(std::views::iota(0, 96) | std::views::transform(&make), std::string(), join));
    peers[0].run(covey::reduce(blocks(0, 96), std::string(), join));
    CHECK(alive.value() == 0);
    CHECK(alive.most() <= 16);  // one piece of 4 MiB
}

class hidden {
public:
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_values);
    }

private:
    std::vector<double> m_values = std::vector<double>(1000);
};
struct record {
    std::optional<std::string> text;
    std::map<int, std::vector<std::string>> lists;
    hidden rest;
};

TEST_CASE("the size of a value includes what its members own", "[call][map]") {
    record value;
    value.text.emplace(10'000, 'x');
    value.lists[1].assign(3, std::string(1000, 'x'));
    CHECK(detail::size_in_memory(value) >= 21'000);
    CHECK(detail::size_in_memory(value) <= 22'000);
}

}  // namespace covey_test_map_bytes
