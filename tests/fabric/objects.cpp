#include <covey/fabric/objects.hpp>
#include <covey/object/carrier.hpp>
#include <covey/object/object.hpp>

#include <covey/call/remote.hpp>

#include <call/support.hpp>

#include <algorithm>
#include <atomic>
#include <memory>
#include <utility>
#include <vector>

namespace covey_test_fabric_objects {

using namespace covey;
using covey_test_call::group;
using words = std::vector<std::uint64_t>;

/// Passes everything on, and counts.
class counting final : public carrier {
public:
    explicit counting(std::shared_ptr<carrier> to) : m_to(std::move(to)) {}
    std::string name() const override { return m_to->name(); }
    shared share(std::span<std::byte> memory) override { return m_to->share(memory); }
    task<void> read(std::vector<std::byte> where, std::span<std::byte> to, std::shared_ptr<const void> keeper) override {
        co_await m_to->read(std::move(where), to, std::move(keeper));
        ++read_well;
    }
    std::atomic<int> read_well{0};

private:
    const std::shared_ptr<carrier> m_to;
};

object<words> g_made;
task<object<words>> make(std::uint64_t seed, std::size_t n) {
    g_made.release();  // so its memory is used again
    g_made = co_await put(words(n, seed));
    co_return g_made;
}
task<bool> has_only(object<words> o, std::uint64_t seed) {
    const auto view = co_await o.get();
    co_return std::all_of(view->begin(), view->end(), [seed](std::uint64_t each) { return each == seed; });
}

TEST_CASE("objects come over a fabric, whole or not at all", "[fabric][object]") {
    fabric::carry_objects(std::make_shared<const fabric::port>(fabric::port_options{.provider = "tcp;ofi_rxm", .address = "127.0.0.1"}));
    const auto by = std::make_shared<counting>(carrier::of_process());
    carrier::set(by);
    {
        group peers(2);
        constexpr int tries = 40;
        int right = 0;
        for (std::uint64_t i = 0; i < tries; ++i) {
            // The owner drops each at once, and puts the next one into the same memory while this one is read.
            const auto [one, other] = peers[0].run([](peer_id at, std::uint64_t seed) -> task<std::pair<bool, bool>> {
                const object<words> first = co_await remote(on(at), fn<make>, 2 * seed, std::size_t{1} << 20);
                task<bool> reads = has_only(first, 2 * seed);
                task<object<words>> makes = remote(on(at), fn<make>, 2 * seed + 1, std::size_t{1} << 20);
                auto [is_right, second] = co_await when_all(std::move(reads), std::move(makes));
                co_return std::pair(is_right, co_await has_only(second, 2 * seed + 1));
            }(peers.id(1), i));
            right += one && other;
        }
        CHECK(right == tries);
        CHECK(by->read_well == 4 * tries);  // two objects of two runs each
        g_made.release();
    }
    carrier::set(nullptr);
}

}  // namespace covey_test_fabric_objects
