// The code of the pages on objects, actors and collectives. Needs three peers.
#include "expect.hpp"

#include <covey/covey.hpp>
#include <covey/group/cpu_group.hpp>
#include <covey/place/team.hpp>

#include <numeric>
#include <optional>
#include <vector>

// [objects]
using samples = covey::object<std::vector<int>>;

covey::task<long> total(samples data) {
    const auto view = co_await data.get();  // *view is a std::span<const int>
    co_return std::accumulate(view->begin(), view->end(), 0L);
}

covey::task<long> store_and_sum() {
    const std::vector<int> values(100'000, 2);
    const samples data = co_await covey::put(values);
    co_return co_await covey::remote(covey::fn<total>, data);  // sends only the handle
}
// [/objects]

covey::task<void> objects() {
    const long stored = co_await store_and_sum();
    expect(stored == 200'000, "put and get");

    // [remote_object]
    const auto generate = [](std::size_t n) { return std::vector<int>(n, 1); };
    const samples data = co_await covey::remote_object({.idempotent = true}, generate, 50'000U);
    const long sum = co_await covey::remote(covey::fn<total>, data);
    // [/remote_object]
    expect(sum == 50'000, "remote_object");
}

// [counter]
class counter {
public:
    explicit counter(int start) : m_value(start) {}
    int add(int n) { return m_value += n; }

    // Needed only for replicas, and only if the class itself is not serializable.
    int snapshot() const { return m_value; }
    static counter restore(int value) { return counter(value); }

private:
    int m_value;
};
// [/counter]

// [batcher]
class batcher {
public:
    explicit batcher(covey::actor<counter> total) : m_total(std::move(total)) {}

    void on_start(covey::context& ctx) { covey::background<batcher>(ctx).every<&batcher::flush>(std::chrono::milliseconds(50)); }
    covey::task<void> on_stop() { return flush(); }

    void add(int n) { m_batch += n; }
    covey::task<void> flush() {
        if (m_batch != 0) co_await m_total.call<&counter::add>(m_batch);
        m_batch = 0;
    }

private:
    covey::actor<counter> m_total;
    int m_batch = 0;
};
// [/batcher]

covey::task<void> batches() {
    const covey::actor<counter> total = co_await covey::spawn_actor<counter>(0);
    const covey::actor<batcher> front = co_await covey::spawn_actor<batcher>(total);
    co_await front.call<&batcher::add>(3);
    while (co_await total.call<&counter::add>(0) != 3) co_await covey::schedule_after(std::chrono::milliseconds(10));
    co_await front.call<&batcher::add>(4);
    co_await front.stop();
    const int sum = co_await total.call<&counter::add>(0);
    expect(sum == 7, "timers");
}

covey::task<void> actors() {
    // [actor]
    const covey::actor<counter> a = co_await covey::spawn_actor<counter>(10);
    co_await a.tell<&counter::add>(1);                // does not wait for the method
    const int n = co_await a.call<&counter::add>(2);  // 13
    // [/actor]
    expect(n == 13, "actors");

    // [named]
    const auto hits = co_await covey::get_or_spawn<counter>({.name = "hits", .replicas = 2}, 0);
    const std::optional<covey::actor<counter>> same = co_await covey::find<counter>("hits");
    // [/named]
    expect(same && *same == hits, "names");

    // [mesh]
    const covey::actor_mesh<counter> shards = co_await covey::spawn_mesh<counter>(8, 0);
    const auto results = co_await shards.call_all<&counter::add>(5);  // a value or an error for each
    // [/mesh]
    expect(results.size() == 8 && results[7].value() == 5, "actor meshes");
}

// [group]
covey::task<int> rank_main(std::size_t ranks) {
    const covey::cpu_group group = co_await covey::cpu_group::join("demo", ranks);
    std::vector<int> values(1000, 1);
    co_await group.all_reduce(values, covey::sum);  // in place
    co_return values[0];                            // equals `ranks`
}
// [/group]

// [more_collectives]
covey::task<std::vector<int>> collect(std::size_t ranks) {
    const covey::cpu_group group = co_await covey::cpu_group::join("collect", ranks);
    const std::vector<int> mine(group.rank() + 1, 7);  // each rank has a different number

    std::vector<std::size_t> counts(group.size(), mine.size());
    co_await group.all_gather(counts);
    std::vector<int> all(std::reduce(counts.begin(), counts.end()));
    co_await group.all_gather(mine, all, counts);

    const covey::cpu_group half = co_await group.split(group.rank() % 2 == 0 ? 0 : 1);
    co_await half.scan(all, covey::sum);  // among the even ranks, and among the odd ones
    co_return all;
}
// [/more_collectives]

// [messages]
covey::task<std::vector<int>> fill_ghost_column(std::size_t ranks) {
    const covey::cpu_group group = co_await covey::cpu_group::join("columns", ranks);
    const std::size_t rows = 4, width = 3, right = (group.rank() + 1) % ranks, left = (group.rank() + ranks - 1) % ranks;
    std::vector<int> grid(rows * width, static_cast<int>(group.rank()));
    const auto column = [&](std::size_t x) { return covey::strided(&grid[x], rows, width); };
    co_await group.exchange(column(2), right, column(0), left);  // as MPI_Sendrecv
    co_return grid;
}
// [/messages]

// [group_values]
covey::task<std::vector<std::string>> greet(std::size_t ranks) {
    const covey::cpu_group group = co_await covey::cpu_group::join("greet", ranks);
    std::string greeting;
    if (group.rank() == 0) greeting = "hello from ";
    co_await group.broadcast_value(greeting);

    std::vector<std::string> all;
    co_await group.all_gather(greeting + std::to_string(group.rank()), all);
    co_return all;
}
// [/group_values]

// [team]
struct model {
    int step = 0;
    int weight = 0;
};

covey::task<model> train(covey::team& team, int steps) {
    model m;
    co_await team.restore(m);  // the last committed state, if any
    const covey::cpu_group group = co_await team.join();
    while (m.step < steps) {
        std::vector<int> update(1, m.step);
        co_await group.all_reduce(update, covey::maximum);
        m.weight += update[0];
        ++m.step;
        co_await team.commit(group, m);
    }
    co_return m;
}
// [/team]

covey::task<void> all(covey::peer& self) {
    co_await objects();
    co_await actors();
    co_await batches();

    // [start_group]
    const std::vector<covey::member> peers = self.members();
    const auto results = co_await covey::on_every(peers, covey::fn<rank_main>, peers.size());
    // [/start_group]
    for (const auto& each : results) expect(each.value() == 3, "all_reduce");
    int scanned = 0;
    const auto collected = co_await covey::on_every(peers, covey::fn<collect>, peers.size());
    for (const auto& each : collected) scanned += std::reduce(each.value().begin(), each.value().end());
    expect(scanned == 6 * (7 + 7 + 14), "counts, split and scan");
    const auto greeted = co_await covey::on_every(peers, covey::fn<greet>, peers.size());
    for (const auto& each : greeted) expect(each.value().back() == "hello from 2", "values");
    const auto grids = co_await covey::on_every(peers, covey::fn<fill_ghost_column>, peers.size());
    for (const auto& each : grids) expect((each.value()[9] + 1) % 3 == each.value()[10], "messages");

    // [start_team]
    const model trained = co_await covey::run_team({.least = 2, .most = 8}, covey::fn<train>, 10);
    // [/start_team]
    expect(trained.weight == 45, "teams");
}

int main(int argc, char** argv) { return covey::run(argc, argv, all); }
