// What the peers of cluster/objects.cpp ask of each other: the test's own one, and those of programs/storage.cpp.
#pragma once

#include <covey/call/remote.hpp>
#include <covey/core/random.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/object/detail/spill.hpp>
#include <covey/object/detail/store.hpp>
#include <covey/object/object.hpp>
#include <covey/peer.hpp>
#include <covey/sched/blocking.hpp>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <cstring>
#include <memory>
#include <span>
#include <utility>
#include <vector>

namespace covey_test_storage {

using words = std::vector<std::uint64_t>;

inline covey::object<words> g_kept;

inline void drop() { g_kept.release(); }
inline covey::object<words> kept() { return g_kept; }

/// Where they are put and read: in the host's memory, unless a test says otherwise.
struct seen {
    std::shared_ptr<const void> keeper;
    std::span<const std::uint64_t> all;
};
inline covey::task<covey::object<words>> put_on_host(covey::buffer<std::uint64_t> all) { return covey::put(std::move(all)); }
inline covey::task<seen> see_on_host(covey::object<words> o) {
    const auto view = std::make_shared<const covey::object_view<words>>(co_await o.get());
    co_return seen{view, **view};
}
inline auto* g_put = &put_on_host;
inline auto* g_see = &see_on_host;

/// Odd, so that different numbers give different words. The loops that use it call nothing, because they are compiled without optimization.
inline constexpr std::uint64_t spread = 0x9e3779b97f4a7c15;

/// An object of n words that follow from the seed, which is the first of them.
inline covey::task<covey::object<words>> made(std::uint64_t n, std::uint64_t seed) {
    const auto fill = [n, seed] {
        covey::buffer<std::uint64_t> all = covey::allocate<std::uint64_t>(n);
        std::uint64_t* const word = all.data();
        for (std::size_t i = 0; i < n; ++i) word[i] = i == 0 ? seed : (seed + i) * spread;
        return all;
    };
    covey::buffer<std::uint64_t> all = co_await covey::blocking(fill);  // it may take seconds
    co_return co_await g_put(std::move(all));
}
inline covey::task<void> make(std::uint64_t n, std::uint64_t seed) {
    drop();
    g_kept = co_await made(n, seed);
}

/// Its seed; 0 if any word is another than was put.
inline covey::task<std::uint64_t> check(covey::object<words> o) {
    const seen view = co_await g_see(std::move(o));
    const auto look = [all = view.all]() -> std::uint64_t {
        const std::uint64_t* const word = all.data();
        for (std::size_t i = 1, n = all.size(); i < n; ++i) {
            if (word[i] != (word[0] + i) * spread) return 0;
        }
        return all[0];
    };
    co_return co_await covey::blocking(look);
}

/// The quickest that there is: an object of n equal words, in the memory of the one before it.
inline covey::task<void> make_equal(std::uint64_t n, std::uint64_t word) {
    drop();
    covey::buffer<std::uint64_t> all = covey::allocate<std::uint64_t>(n);
    // Tests are not optimized, so memcpy and memcmp are many times faster than loops.
    all[0] = word;
    for (std::size_t done = 1; done < n; done *= 2) std::memcpy(&all[done], &all[0], std::min<std::size_t>(done, n - done) * sizeof word);
    g_kept = co_await g_put(std::move(all));
}
/// That word; 0 if there are others among them.
inline covey::task<std::uint64_t> check_equal(covey::object<words> o) {
    const seen view = co_await g_see(std::move(o));
    const std::span<const std::uint64_t> tail = view.all.subspan(1);
    co_return std::memcmp(view.all.data(), tail.data(), tail.size_bytes()) == 0 ? view.all.front() : 0;
}

inline std::vector<covey::object<words>> g_many;

/// Objects of n words each, with the seeds from `first` to before `end`. Those that there was room for stay.
inline covey::task<void> make_many(std::uint64_t first, std::uint64_t end, std::uint64_t n) {
    for (; first != end; ++first) g_many.push_back(co_await made(n, first));
}
inline std::vector<covey::object<words>> many() { return g_many; }
inline void drop_many() { g_many.clear(); }
/// The sum of their seeds.
inline covey::task<std::uint64_t> check_many(std::vector<covey::object<words>> all) {
    std::uint64_t sum = 0;
    for (const covey::object<words>& each : all) sum += co_await check(each);
    co_return sum;
}

struct memory_in_use {
    std::uint64_t in_store = 0, on_disk = 0;
};
inline memory_in_use used() {
    return {covey::detail::store::of_process()->count().backed, covey::detail::spill_disk::of_process()->used()};
}

/// A peer that serves all this: it joins as COVEY_JOIN says, prints "ready ADDRESS", and ends with its input.
inline void serve() {
    covey::peer_config config = covey::peer_config::from_environment();
    config.role = covey::member_role::serve;
    covey::peer self(std::move(config));
    std::printf("ready %s\n", to_string(self.address()).c_str());
    std::fflush(stdout);
    while (std::getchar() != EOF) {}
    self.close();
}

/// Objects that a peer has or refers to.
inline covey::task<std::uint64_t> count() {
    covey::call_service& calls = covey::detail::calls_of(co_await covey::get_context());
    co_return covey::detail::objects::of(calls)->size();
}

}  // namespace covey_test_storage

template struct covey::expose<covey_test_storage::drop>;
template struct covey::expose<covey_test_storage::kept>;
template struct covey::expose<covey_test_storage::make>;
template struct covey::expose<covey_test_storage::check>;
template struct covey::expose<covey_test_storage::make_equal>;
template struct covey::expose<covey_test_storage::make_many>;
template struct covey::expose<covey_test_storage::many>;
template struct covey::expose<covey_test_storage::drop_many>;
template struct covey::expose<covey_test_storage::check_many>;
template struct covey::expose<covey_test_storage::used>;
template struct covey::expose<covey_test_storage::count>;
