// The library's features as whole jobs, each under the faults that the manual says it survives.
#include <covey/actor/pool.hpp>
#include <covey/core/hash.hpp>
#include <covey/covey.hpp>
#include <covey/serve.hpp>
#include <covey/sim/host.hpp>

#include <simulate/seeded.hpp>

#include <map>
#include <numeric>

namespace covey_test_simulate_library {

using namespace std::chrono_literals;
using covey::fn;
using covey::peer;
using covey::task;
using covey::sim::check_options;
using covey_test::check_seeds;

/// How many calls a tree has follows from its seed.
std::uint64_t children_of(std::uint64_t seed, int height) {
    if (height < 3) return 3;
    return height < 12 && covey::mix64(seed) % 5 < 2 ? 2 : 0;
}
std::uint64_t count(std::uint64_t seed, int height) {
    std::uint64_t all = 1;
    for (std::uint64_t i = 0; i < children_of(seed, height); ++i) all += count(covey::hash_combine(seed, i), height + 1);
    return all;
}

std::map<covey::peer_id, std::uint64_t> ran;  // calls that ended, by peer
std::size_t most_peers = 0;

task<std::uint64_t> grow(std::uint64_t seed, int height) {
    const covey::task_context& here = co_await covey::get_context();
    co_await dynamic_cast<covey::sim::host&>(here.peer->env()).compute(400us);
    std::vector<task<std::uint64_t>> children;
    children.reserve(children_of(seed, height));
    for (std::uint64_t i = 0; i < children_of(seed, height); ++i)
        children.push_back(covey::remote(fn<grow>, covey::hash_combine(seed, i), height + 1));
    const std::vector<std::uint64_t> results = co_await covey::when_all(std::move(children));
    ++ran[here.peer->id()];
    co_return std::accumulate(results.begin(), results.end(), std::uint64_t{1});
}

task<int> count_tree(peer* self) {
    ran.clear();
    const std::uint64_t seed = self->env().random(), right = count(seed, 0);
    const std::uint64_t counted = co_await covey::remote(fn<grow>, seed, 0);
    most_peers = std::max(most_peers, ran.size());
    std::uint64_t all = 0;
    for (const auto& [id, calls] : ran) all += calls;
    co_return counted == right&& all >= right ? 0 : 1;
}

TEST_CASE("a tree of calls is counted right whoever dies, and everybody has a part in it", "[place]") {
    check_seeds(40, [](peer& self) { return count_tree(&self); }, {.peers = 6, .faults = {2, 1, 1, 1, 1, 1, 1}});
    CHECK(most_peers >= 4);
}

struct total {
    int sum = 0;
    int add(int number) { return sum += number; }
    int twice(int number) const { return sum + (2 * number); }
};

task<int> count_on(bool has_name) {
    const auto counter = co_await covey::spawn_actor<total>({.name = has_name ? "total" : "", .replicas = 2});
    for (int expected = 1; expected <= 5; ++expected) {
        const int sum = co_await counter.call<&total::add>(1);
        if (sum != expected) co_return 1;
    }
    co_return 0;
}

TEST_CASE("a replicated actor counts each call once, also if its peer goes while it is created", "[actor]") {
    const bool has_name = GENERATE(true, false);
    const check_options options{.peers = 5, .faults = {.kills = 1, .lost_hosts = 1, .pauses = 1, .delays = 1, .joins = 1, .leaves = 2}};
    const auto job = [has_name](peer&) { return count_on(has_name); };
    check_seeds(200, job, options);
    check_seeds(200, job, {.peers = 5, .faults = {.lost_hosts = 2}});
}

template <class Handle>
task<int> call_instances(Handle handle) {
    for (int i = 0; i < 10; ++i) {
        const int result = co_await handle.template call_with<&total::twice>({.idempotent = true}, i);
        if (result != 2 * i) co_return 1;
    }
    co_await handle.stop();
    co_return 0;
}

task<int> use_pool() {
    const auto pool = co_await covey::spawn_pool<total>({.min_instances = 3});
    co_return co_await call_instances(pool);
}

task<int> use_service() {
    const auto service = co_await covey::serve::deploy<total>({.min_instances = 3, .idempotent = true});
    co_return co_await call_instances(service);
}

TEST_CASE("pools and deployments answer every request", "[actor][serve]") {
    // They give up after three starts in a row have failed, which several silent hosts can cause.
    const check_options options{.faults = {.kills = 1, .pauses = 1, .delays = 1, .joins = 1, .leaves = 1}, .max_faults = 2};
    check_seeds(60, [](peer&) { return use_pool(); }, options);
    check_seeds(60, [](peer&) { return use_service(); }, options);
}

std::vector<int> fill(int value) { return std::vector<int>(30'000, value); }
std::vector<int> add(const std::vector<int>& a, const std::vector<int>& b) { return fill(a.back() + b.back()); }

task<int> run_graph() {
    auto previous = covey::spawn_object(fn<fill>, 1), current = covey::spawn_object(fn<fill>, 1);
    for (int i = 0; i < 8; ++i) previous = std::exchange(current, covey::spawn_object(fn<add>, previous, current));
    const std::vector<int> last = co_await current.get();
    co_return last == fill(55) ? 0 : 1;
}

TEST_CASE("dataflow recomputes what is lost", "[object]") {
    check_seeds(40, [](peer&) { return run_graph(); }, {.peers = 6, .peers_per_host = 2});
}

}  // namespace covey_test_simulate_library
