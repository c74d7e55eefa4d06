// The code of the page on dataflow.
#include "expect.hpp"

#include <covey/covey.hpp>

#include <numeric>
#include <span>
#include <utility>
#include <vector>

namespace dataflow_page {

using covey::fn;

// [graph]
std::vector<int> load(int shard) { return std::vector<int>(100'000, shard); }
long dot(std::span<const int> a, std::span<const int> b) { return std::inner_product(a.begin(), a.end(), b.begin(), 0L); }
long add(long a, long b) { return a + b; }

covey::task<long> compute() {
    const covey::object_future<std::vector<int>> x = covey::spawn_object(fn<load>, 2);
    const auto y = covey::spawn_object(fn<load>, 3);
    const auto xx = covey::spawn_object(fn<dot>, x, x);  // starts when x exists, near it
    const auto xy = covey::spawn_object(fn<dot>, x, y);
    co_return co_await covey::remote(fn<add>, xx, xy);
}
// [/graph]

covey::task<void> run(covey::peer&) {
    expect(co_await compute() == 1'000'000, "a graph");
    // [several]
    const auto divide = [](long a, long b) { return std::pair(a / b, a % b); };
    const auto parts = covey::spawn_objects(divide, 17, 5);
    const auto& [quotient, remainder] = parts;
    const long sum = co_await covey::remote(fn<add>, quotient, remainder);  // 5
    // [/several]
    expect(sum == 5, "several results");
}

}  // namespace dataflow_page

int main(int argc, char** argv) { return covey::run(argc, argv, dataflow_page::run); }
