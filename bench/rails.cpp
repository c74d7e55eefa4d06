// The peers of rdma.py: `rdma_program CASE MIB REPEAT` prints the seconds of both sides for each round.
// COVEY_BENCH_RAILS lists this host's addresses, with commas, on which libfabric's tcp provider listens.
#include <covey/core/detail/setting_text.hpp>
#include <covey/covey.hpp>
#include <covey/fabric/objects.hpp>
#include <covey/object/range.hpp>

#include <chrono>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <memory>
#include <numeric>
#include <span>
#include <stdexcept>
#include <string>
#include <vector>

namespace rails {

using namespace covey;
using words = object<std::vector<std::uint64_t>>;
using steady = std::chrono::steady_clock;

std::vector<std::shared_ptr<const fabric::port>>& ports() {
    static std::vector<std::shared_ptr<const fabric::port>> all;
    return all;
}
void use_rails(std::size_t count) {
    fabric::carry_objects(std::vector(ports().begin(), ports().begin() + static_cast<std::ptrdiff_t>(count)));
}

task<words> make(std::size_t bytes) {
    buffer<std::uint64_t> all = allocate<std::uint64_t>(bytes / sizeof(std::uint64_t));
    std::iota(all.data(), all.data() + all.size(), std::uint64_t{0});
    co_return co_await put(std::move(all));
}

/// Compares a word of each page, and the last one.
void check(std::span<const std::uint64_t> some, std::uint64_t first) {
    bool is_right = some.back() == first + some.size() - 1;
    for (std::size_t i = 0; i < some.size(); i += 512) is_right = is_right && some[i] == first + i;
    if (!is_right) throw std::runtime_error("wrong bytes arrived");
}

/// Keeps its copy until the next one, as a worker does, so that it can pass it on.
task<void> fetch(words data) {
    static words kept;
    kept = data;
    const auto view = co_await data.get();
    check(*view, 0);
}

task<double> time_fetch(std::span<const peer_id> readers, std::size_t bytes) {
    const words data = co_await make(bytes);
    const steady::time_point start = steady::now();
    std::vector<task<void>> all;
    for (const peer_id each : readers) all.push_back(remote(on(each), fn<fetch>, data));
    co_await when_all(std::move(all));
    co_return std::chrono::duration<double>(steady::now() - start).count();
}

/// Reads ranges of that size with gaps as large, each into a buffer of its own.
task<double> time_ranges(words data, std::size_t count, std::size_t bytes) {
    std::vector<std::vector<std::uint64_t>> buffers(count, std::vector<std::uint64_t>(bytes / sizeof(std::uint64_t) + 1024));
    std::vector<object_range> ranges;
    ranges.reserve(count);
    for (std::size_t i = 0; i < count; ++i) ranges.push_back({2 * i * bytes, std::as_writable_bytes(std::span(buffers[i])).first(bytes)});
    const steady::time_point start = steady::now();
    co_await read_ranges(data, std::move(ranges));
    const double seconds = std::chrono::duration<double>(steady::now() - start).count();
    const std::size_t size = bytes / sizeof(std::uint64_t);
    for (std::size_t i = 0; i < count; ++i) check(std::span(buffers[i]).first(size), 2 * i * size);
    co_return seconds;
}

task<int> run(peer& self) {
    if (self.args().size() != 4) throw std::invalid_argument("usage: rdma_program fetch|ranges MIB REPEAT");
    const std::string name = self.args()[1];
    const std::size_t bytes = std::stoul(self.args()[2]) << 20;
    std::vector<peer_id> readers;
    for (const member& each : self.members()) {
        if (each.id() != self.id()) readers.push_back(each.id());
    }
    const std::span<const peer_id> one(readers.data(), 1);
    for (int left = std::stoi(self.args()[3]); left > 0; --left) {
        double ours = 0, baseline = 0;
        if (name == "ranges") {
            constexpr std::size_t count = 1000, size = 65536;
            const words data = co_await make(2 * count * size);
            baseline = co_await remote(on(one[0]), fn<time_ranges>, data, std::size_t{1}, count * size);
            ours = co_await remote(on(one[0]), fn<time_ranges>, data, count, size);
        } else {
            use_rails(1);
            baseline = co_await time_fetch(one, bytes);
            use_rails(ports().size());
            ours = co_await time_fetch(readers, bytes);
        }
        std::printf("%f %f\n", ours, baseline);
    }
    for (const peer_id each : readers) {
        const rdma_statistics counted = co_await self.rdma_statistics_of(each);
        if (!counted.fallbacks.empty()) throw std::runtime_error("a fallback: " + counted.fallbacks[0].message);
        if (counted.reads == 0) throw std::runtime_error("a reader has not used RDMA");
    }
    co_return 0;
}

}  // namespace rails

int main(int argc, char** argv) {
    const char* const addresses = std::getenv("COVEY_BENCH_RAILS");  // NOLINT(concurrency-mt-unsafe)
    for (const std::string& each : covey::detail::split_list(addresses != nullptr ? addresses : "127.0.0.1"))
        rails::ports().push_back(std::make_shared<const covey::fabric::port>(covey::fabric::port_options{"tcp;ofi_rxm", each}));
    rails::use_rails(rails::ports().size());
    const int code = covey::run(argc, argv, rails::run);
    rails::use_rails(0);
    rails::ports().clear();
    return code;
}
