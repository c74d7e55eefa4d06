// Objects that come over something faster than calls, and what happens where that fails.
#include <covey/object/carrier.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/object/object.hpp>

#include <covey/call/remote.hpp>
#include <covey/task/schedule.hpp>

#include <call/support.hpp>

#include <atomic>
#include <cstring>
#include <memory>
#include <numeric>
#include <utility>
#include <vector>

namespace covey_test_carrier {

using namespace covey;
using covey_test_call::group;

/// Copies within this process, and fails where it is told to.
class porter final : public carrier {
public:
    enum class fault { none, cannot_share, cannot_read, reads_half };
    std::atomic<fault> now{fault::none};
    std::atomic<int> reads{0};

    std::string name() const override { return "porter"; }
    shared share(std::span<std::byte> memory) override {
        if (now == fault::cannot_share) throw error(errc::out_of_memory, "as it was told");
        std::vector<std::byte> where(sizeof memory);
        std::memcpy(where.data(), &memory, sizeof memory);
        return {std::move(where), nullptr};
    }
    task<void> read(std::vector<std::byte> where, std::span<std::byte> to, std::shared_ptr<const void>) override {
        ++reads;
        if (now == fault::cannot_read) throw error(errc::link_lost, "as it was told");
        std::span<std::byte> from;
        std::memcpy(&from, where.data(), sizeof from);
        std::copy_n(from.begin(), now == fault::reads_half ? to.size() / 2 : to.size(), to.begin());
        if (now == fault::reads_half) throw error(errc::link_lost, "as it was told");
        co_await schedule();
    }
};

task<long> sum_of(object<std::vector<int>> o) {
    const auto view = co_await o.get();
    co_return std::accumulate(view->begin(), view->end(), 0L);
}

TEST_CASE("objects come over a carrier, and in parts where that fails", "[object][carrier]") {
    struct set_for_this {
        explicit set_for_this(std::shared_ptr<carrier> all) { carrier::set(std::move(all)); }
        ~set_for_this() { carrier::set(nullptr); }
    };
    const auto by = std::make_shared<porter>();
    const set_for_this guard(by);
    group peers(2);
    for (const porter::fault what :
         {porter::fault::none, porter::fault::cannot_share, porter::fault::cannot_read, porter::fault::reads_half}) {
        by->now = what;
        by->reads = 0;
        auto made = peers[0].run(remote(on(peers.id(1)), []() -> task<object<std::vector<int>>> {
            std::vector<int> all(1'000'000);
            std::iota(all.begin(), all.end(), 1);
            co_return co_await put(std::move(all));
        }));
        CHECK(peers[0].run(sum_of(made)) == 1'000'000L * 1'000'001 / 2);
        CHECK(by->reads == (what == porter::fault::cannot_share ? 0 : 1));
    }
    const rdma_statistics counted = peers[1].run(peers[1].rdma_statistics_of(peers.id(0)));
    CHECK(counted.reads == 1);
    CHECK(counted.bytes >= 4'000'000);
    CHECK(counted.fallback_count("share_failed") == 1);
    CHECK(counted.fallback_count("read_failed") == 2);
    REQUIRE(counted.fallbacks.size() == 2);
    CHECK_THAT(counted.fallbacks[0].message, Catch::Contains("as it was told"));
}

TEST_CASE("what was read counts only if it was kept all the time", "[object][carrier]") {
    group peers(1);
    const std::shared_ptr<detail::objects> all = detail::objects::of(service_of<call_service>(peers[0]));
    const auto bytes = std::make_shared<const detail::content>(detail::take_memory_blocking(100));
    const auto lets_read = std::make_shared<int>(0);
    const std::uint64_t number = all->lend(bytes, lets_read);
    CHECK(lets_read.use_count() == 2);
    CHECK(all->end_loan(number));
    CHECK(lets_read.use_count() == 1);
    CHECK_FALSE(all->end_loan(number));
}

}  // namespace covey_test_carrier
