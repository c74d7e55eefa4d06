// Objects in arenas that a network card reads from their device, and what happens where it cannot.
#include "support.hpp"

#include <covey/call/remote.hpp>
#include <covey/gpu/direct.hpp>
#include <covey/gpu/object.hpp>

#include <call/support.hpp>

#include <sys/mman.h>

#include <atomic>
#include <cstring>
#include <memory>
#include <numeric>
#include <string>
#include <vector>

namespace covey_test_gpu {

using covey_test_call::group;
using floats = std::vector<float>;

constexpr std::size_t how_many = 3 * (std::size_t{1} << 18) + 5;

/// Reads what it was shown, by this process only. Memory of a device it knows by its dma-buf alone, as real ones do.
class card final : public carrier {
public:
    explicit card(gpu::arena of) : m_of(std::move(of)) {}

    std::string name() const override { return "card"; }
    shared share(std::span<std::byte> memory) override { return {address(memory.data()), std::make_shared<int>(0)}; }
    shared share_device(const device_memory& memory) override {
        const std::size_t bytes = memory.first + memory.bytes.size();
        const int fd = memory.dma_buf.get();
        void* const pages = mmap(nullptr, bytes, PROT_READ, MAP_SHARED, fd, lseek(fd, 0, SEEK_CUR));
        REQUIRE(pages != MAP_FAILED);
        ++shown;
        shown_bytes += memory.bytes.size();
        const auto forget = [this, bytes](void* p) {
            // The memory that is shown is taken until then.
            has_been_late = has_been_late || m_of.largest_free() == m_of.size();
            munmap(p, bytes);
            --shown;
        };
        return {address(static_cast<std::byte*>(pages) + memory.first), std::shared_ptr<void>(pages, forget)};
    }
    task<void> read(std::vector<std::byte> where, std::span<std::byte> to, std::shared_ptr<const void>) override {
        if (fails) throw error(errc::link_lost, "a test's fault");
        const std::byte* from = nullptr;
        std::memcpy(&from, where.data(), sizeof from);
        std::memcpy(to.data(), from, to.size());
        ++read_well;
        co_return;
    }

    task<void> read_slices(std::vector<std::byte> where, std::vector<slice> slices, const device_memory* device,
                           std::shared_ptr<const void> keeper) override {
        if (device == nullptr) co_return co_await carrier::read_slices(std::move(where), std::move(slices), nullptr, std::move(keeper));
        const std::size_t bytes = device->first + device->bytes.size();
        const int fd = device->dma_buf.get();
        void* const pages = mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, lseek(fd, 0, SEEK_CUR));
        const std::byte* from = nullptr;
        std::memcpy(&from, where.data(), sizeof from);
        for (const slice& each : slices) {
            std::byte* const to = static_cast<std::byte*>(pages) + device->first + (each.to.data() - device->bytes.data());
            std::memcpy(to, from + each.offset, each.to.size());
            if (fails) std::memset(to, 0x5a, each.to.size());
            written_directly += each.to.size();
        }
        munmap(pages, bytes);
        if (fails) throw error(errc::link_lost, "a test's fault");
    }

    std::atomic<int> shown{0}, read_well{0};
    std::atomic<std::size_t> written_directly{0}, shown_bytes{0};
    std::atomic<bool> fails{false}, has_been_late{false};

private:
    static std::vector<std::byte> address(const std::byte* of) {
        std::vector<std::byte> all(sizeof of);
        std::memcpy(all.data(), &of, sizeof of);
        return all;
    }

    const gpu::arena m_of;
};

/// As the carrier of this process.
struct with_card {
    explicit with_card(const gpu::arena& of) : its(std::make_shared<card>(of)) { carrier::set(its); }
    ~with_card() { carrier::set(nullptr); }
    with_card(const with_card&) = delete;
    with_card& operator=(const with_card&) = delete;
    const std::shared_ptr<card> its;
};

/// Numbers from `first` on, in an arena behind some bytes, or in no arena.
task<object<floats>> numbers(float first, const gpu::arena* in) {
    floats all(how_many);
    std::iota(all.begin(), all.end(), first);
    const gpu::stream s;
    if (in == nullptr) {
        gpu::buffer<float> there = s.allocate<float>(how_many);
        s.copy(there, all);
        co_return co_await put(std::move(there));
    }
    const gpu::buffer<float> before = s.allocate<float>(100, *in);
    gpu::buffer<float> there = s.allocate<float>(how_many, *in);
    s.copy(there, all);
    co_return co_await put(std::move(there));
}
task<bool> are_numbers(object<floats> o, float first) {
    const object_view<floats> view = co_await o.get();
    bool are_right = view->size() == how_many;
    for (std::size_t i = 0; i < view->size(); ++i) are_right = are_right && (*view)[i] == first + static_cast<float>(i);
    co_return are_right;
}

TEST_CASE("objects in arenas are read from their device by a network card, others come by way of the host", "[gpu][object]") {
    const devices d;
    group peers(2);
    const gpu::arena all(std::size_t{16} << 20);
    const with_card w(all);
    {
        const object<floats> o = peers[0].run(numbers(1, &all));
        CHECK(peers[0].run(gpu::why_not_direct()) == "");
        CHECK(w.its->read_well == 1);
        CHECK(peers[0].run(remote(on(peers.id(1)), fn<are_numbers>, o, 1.0f)));
        CHECK(w.its->read_well == 2);
        const object<floats> other = peers[0].run(numbers(2, nullptr));
        CHECK(peers[0].run(remote(on(peers.id(1)), fn<are_numbers>, other, 2.0f)));
        CHECK(w.its->shown_bytes == 65536 + how_many * sizeof(float));  // the self-test, and the first object
        CHECK(peers[1].rdma_statistics().reads == 2);
    }
    CHECK(w.its->shown == 0);
    CHECK(!w.its->has_been_late);
}

/// Only one call at a time adds to it.
std::vector<gpu::constant_buffer<float>>& kept_copies() {
    static std::vector<gpu::constant_buffer<float>> all;
    return all;
}
task<bool> arrives_on_device(object<floats> o, std::size_t count) {
    const gpu::constant_buffer<float> there = co_await gpu::get(std::move(o));
    floats back(there.size()), expected(count);
    const gpu::stream s;
    co_await s.copy(back, there);
    std::iota(expected.begin(), expected.end(), 0.0F);
    kept_copies().push_back(there);
    co_return back == expected;
}

TEST_CASE("a read into a GPU uses the card, directly or through pinned memory, and the GPU passes it on", "[gpu][object]") {
    constexpr std::size_t count = 9 * (std::size_t{1} << 18) + 5, bytes = count * sizeof(float);
    const std::string way = GENERATE("direct", "pinned", "failing");
    CAPTURE(way);
    const devices d;
    group peers(4);
    const with_card w(gpu::arena(65536));
    fake_cuda::set_dma_bufs(way != "pinned");
    CHECK(peers[0].run(gpu::why_not_direct()).empty() == (way != "pinned"));
    w.its->written_directly = w.its->shown_bytes = 0;
    w.its->fails = way == "failing";
    floats all(count);
    std::iota(all.begin(), all.end(), 0.0F);
    const object<floats> o = peers[0].run(put(std::move(all)));
    for (std::size_t i = 1; i < 4; ++i) {  // the third reads from the first
        CHECK(peers[0].run(remote(on(peers.id(i)), fn<arrives_on_device>, o, count)));
        const rdma_statistics counted = peers[i].rdma_statistics();
        CHECK(counted.reads == (way == "failing" ? 0 : 1));
        CHECK(counted.fallbacks.size() == (way == "failing" ? 1 : 0));
    }
    if (way != "failing") {
        CHECK(w.its->written_directly == (way == "direct" ? 3 * bytes : 0));
        CHECK(w.its->shown_bytes == (way == "direct" ? bytes : 0));
    }
    kept_copies().clear();
    fake_cuda::set_dma_bufs(true);
}

TEST_CASE("where a network card does not read a device, objects come by way of the host, and why is told", "[gpu][object]") {
    const devices d;
    group peers(2);
    const gpu::arena all(std::size_t{16} << 20);
    const object<floats> o = peers[0].run(numbers(3, &all));
    const auto why = [&] { return peers[0].run(gpu::why_not_direct()); };
    CHECK(why().find("carry_objects") != std::string::npos);
    {
        fake_cuda::set_dma_bufs(false);
        const with_card w(all);
        CHECK(peers[0].run(remote(on(peers.id(1)), fn<are_numbers>, o, 3.0f)));
        CHECK(why().find("CUresult 801") != std::string::npos);
        fake_cuda::set_dma_bufs(true);
        CHECK(w.its->shown_bytes == 0);
        CHECK(why().find("CUresult 801") != std::string::npos);
    }
    const object<floats> second = peers[0].run(numbers(4, &all));
    {
        const with_card w(all);
        w.its->fails = true;
        CHECK(why().find("a test's fault") != std::string::npos);
        CHECK(peers[0].run(remote(on(peers.id(1)), fn<are_numbers>, second, 4.0f)));
        CHECK(w.its->shown == 0);
    }
    const object<floats> third = peers[0].run(numbers(5, &all));
    const with_card w(all);
    CHECK(why() == "");
    w.its->fails = true;  // from now on
    CHECK(peers[0].run(remote(on(peers.id(1)), fn<are_numbers>, third, 5.0f)));
    fake_cuda::set_devices(0);
    const with_card none(all);
    CHECK(why().find("insufficient") != std::string::npos);
    fake_cuda::set_devices(1);
}

}  // namespace covey_test_gpu
