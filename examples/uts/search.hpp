// The search: the whole of what makes it parallel.
#pragma once

#include "tree.hpp"

#include <covey/covey.hpp>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <utility>
#include <vector>

namespace uts {

/// How many nodes this process has visited so far.
inline std::atomic<std::uint64_t> visited_here{0};
inline std::uint64_t tell_visited() { return visited_here; }

/// Visits what is below some nodes. Now and then it offers every second open node to any free thread, here or on another peer. Taking
/// the older half instead would hand over nearly all of the work, and peers would keep stealing it back from each other.
inline covey::task<totals> search(shape tree, std::vector<node> open) {
    constexpr std::size_t at_once = 500;  // a sixth of a millisecond
    totals all;
    std::vector<covey::future<totals>> given;
    walker here(tree);
    for (;;) {
        const totals some = here.visit(open, at_once);
        visited_here.fetch_add(some.nodes, std::memory_order_relaxed);
        all.add(some);
        if (open.empty()) break;
        if (open.size() == 1) continue;
        std::vector<node> kept, shared;
        for (std::size_t i = 0; i < open.size(); ++i) (i % 2 == 0 ? kept : shared).push_back(open[i]);
        given.push_back(covey::spawn(covey::fn<search>, tree, std::move(shared)));
        open = std::move(kept);
    }
    for (covey::future<totals>& each : given) {
        const totals some = co_await std::move(each);
        all.add(some);
    }
    co_return all;
}

}  // namespace uts
