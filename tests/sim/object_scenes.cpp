// Scenes from the life of objects: their peer is killed and they are computed again, the network is cut for a while, a call goes to where they are.
#include <covey/core/detail/process_limits.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/object/remote_object.hpp>
#include <covey/peer.hpp>
#include <covey/sim/simulation.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/when_all.hpp>

#include "started.hpp"
#include "support.hpp"

#include <catch2/catch.hpp>

#include <algorithm>
#include <memory>
#include <numeric>
#include <stdexcept>
#include <string>
#include <vector>

namespace covey_test_sim_object_scenes {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::started;

using numbers = std::vector<std::uint64_t>;

int g_counted = 0, g_doubled = 0;  // how often these ran; a simulation has one thread

numbers count_from(std::uint64_t n, std::uint64_t first) {
    ++g_counted;
    numbers all(n);
    std::iota(all.begin(), all.end(), first);
    return all;
}
task<numbers> doubled(object<numbers> from) {
    ++g_doubled;
    const object_view<numbers> all = co_await from.get();
    numbers twice(all->begin(), all->end());
    for (std::uint64_t& each : twice) each *= 2;
    co_return twice;
}
/// Its last element.
task<std::uint64_t> last_of(object<numbers> o) {
    const object_view<numbers> all = co_await o.get();
    co_return all->back();
}
/// The same, or the text of the error that it ends with.
task<std::string> last_or_why(object<numbers> o) {
    try {
        co_return std::to_string(co_await last_of(std::move(o)));
    } catch (const error& e) {
        co_return std::string(e.what());
    }
}
object<numbers> g_kept;
void keep(object<numbers> o) { g_kept = std::move(o); }
task<std::string> read_kept() { return last_or_why(g_kept); }

class fleet {
public:
    explicit fleet(std::size_t n, std::uint64_t seed = 5) : m_sim(seed, network()) {
        g_counted = g_doubled = 0;
        m_peers = sim_test::start_mesh(m_sim, n);
    }
    ~fleet() { sim_test::end_mesh(m_sim, m_peers); }
    fleet(const fleet&) = delete;
    fleet& operator=(const fleet&) = delete;

    peer_id operator[](std::size_t i) const { return m_peers[i]->id(); }
    /// On the first peer.
    template <class T>
    T run(task<T> t) {
        started<T> all(*m_peers[0], std::move(t));
        REQUIRE(m_sim.run_until([&all] { return all.done(); }, 120s));
        return all.result();
    }
    /// Between the first `n` and the others.
    void cut_for(duration time, std::size_t n) {
        std::vector<sim::host_index> here, there;
        for (std::size_t i = 0; i < m_peers.size(); ++i) (i < n ? here : there).push_back(static_cast<sim::host_index>(i));
        const auto rule = m_sim.net().partition(here, there);
        m_sim.run_for(time);
        m_sim.net().heal(rule);
        const auto all_know = [&] {
            return std::ranges::all_of(m_peers, [&](const auto& p) { return p->members().size() == m_peers.size(); });
        };
        REQUIRE(m_sim.run_until(all_know, 120s));
    }
    void run_for(duration time) { m_sim.run_for(time); }
    void kill(std::size_t i) { m_sim.kill(m_sim.at(static_cast<sim::host_index>(i))); }
    /// Whether a peer comes to have so many objects at most; what half of a mesh has needed is kept for ten minutes.
    bool comes_to_have(std::size_t i, std::size_t most) {
        return m_sim.run_until([&] { return detail::objects::of(service_of<call_service>(*m_peers[i]))->size() <= most; }, 700s);
    }

private:
    static sim::faults network() {
        sim::faults f;
        f.delay_mean = 1ms;
        return f;
    }

    const sim_test::leaks_allowed m_allowed;
    sim::simulation m_sim;
    std::vector<std::unique_ptr<peer>> m_peers;
};

TEST_CASE("what a call has put is computed again when its peer is killed, with the objects that it was made of", "[sim][object]") {
    for (const std::uint64_t n : {20ull, 200'000ull}) {  // small ones travel with the answers
        fleet all(4);
        struct body {
            static task<int> make(const fleet& all, std::uint64_t n) {
                const object<numbers> counted = co_await remote_object(on(all[1], {.idempotent = true}), fn<count_from>, n, 1000u);
                const object<numbers> twice = co_await remote_object(on(all[2], {.idempotent = true}), fn<doubled>, counted);
                CHECK(counted.owner() == all[1]);
                CHECK(twice.owner() == all[2]);
                CHECK(twice.size_bytes() == n * sizeof(std::uint64_t));
                const std::vector<peer_id> where = co_await twice.where();
                CHECK((where.size() == 1 && where[0] == all[2]));
                co_await remote(on(all[3]), fn<keep>, twice);
                co_return g_counted + g_doubled;
            }
            static task<std::string> read(peer_id at) { return remote(on(at, {.deadline = 100s}), fn<read_kept>); }
            static task<int> drop(peer_id at) {
                co_await remote(on(at), fn<keep>, object<numbers>());
                co_return 0;
            }
        };
        CHECK(all.run(body::make(all, n)) == 2);
        all.kill(1);
        all.kill(2);
        CHECK(all.run(body::read(all[3])) == std::to_string(2 * (1000 + n - 1)));
        CHECK(g_counted == 2);
        CHECK(g_doubled == 2);
        CHECK(all.run(body::read(all[3])) == std::to_string(2 * (1000 + n - 1)));
        CHECK(g_doubled == 2);
        all.run(body::drop(all[3]));
        CHECK(all.comes_to_have(0, 0));
        CHECK(all.comes_to_have(3, 0));
    }
}

TEST_CASE("what may run only once is not computed again, and the error says what is lost", "[sim][object]") {
    fleet all(3);
    struct body {
        static task<object<numbers>> make(peer_id at) { return remote_object(on(at), fn<count_from>, 10u, 1u); }
    };
    const object<numbers> made = all.run(body::make(all[1]));
    CHECK(all.run(last_or_why(made)) == "10");
    const object<numbers> lost = all.run(body::make(all[1]));
    all.kill(1);
    CHECK(all.run(last_or_why(lost)).find("object 2 of peer " + to_string(all[1])) != std::string::npos);
    CHECK(all.run(last_or_why(made)) == "10");
    CHECK(g_counted == 2);
}

numbers as_many_as_runs() { return numbers(static_cast<std::size_t>(++g_counted)); }
numbers only_once() { return ++g_counted == 1 ? numbers(1) : throw std::runtime_error("not again"); }

TEST_CASE("a function that does not give the same again: the error says so", "[sim][object]") {
    fleet all(3);
    const object<numbers> other = all.run(remote_object(on(all[1], {.idempotent = true}), fn<as_many_as_runs>));
    g_counted = 0;
    const object<numbers> none = all.run(remote_object(on(all[1], {.idempotent = true}), fn<only_once>));
    all.kill(1);
    CHECK_THAT(all.run(last_or_why(other)), Catch::Contains("reconstruction produced 16 bytes instead of 8"));
    CHECK_THAT(all.run(last_or_why(none)), Catch::Contains("reconstruction failed") && Catch::Contains("std::runtime_error: not again"));
}

TEST_CASE("results that follow from each other keep none of those before them, and only so many are computed again", "[sim][object]") {
    struct body {
        static task<object<numbers>> run(peer_id at, int steps) {
            object<numbers> last = co_await put(numbers(1, 1));
            for (int i = 0; i < steps; ++i) last = co_await remote_object(on(at, {.idempotent = true}), fn<doubled>, last);
            co_return last;
        }
    };
    for (const int steps : {20, 200}) {
        fleet all(3);
        const object<numbers> last = all.run(body::run(all[1], steps));
        // The first one, the last and what is known of it; and one that cannot be made again.
        CHECK(all.comes_to_have(0, 5));
        CHECK(all.comes_to_have(1, 5));
        all.kill(1);
        const std::string end = all.run(last_or_why(last));
        // After the limit, a result gets a replica, and the next chain starts from that.
        const int chain = static_cast<int>(detail::process_limits::lineage_steps_max.get()) + 1;
        CHECK(end == std::to_string(steps < 64 ? std::uint64_t{1} << steps : 0));
        CHECK(g_doubled == steps + steps % chain);
    }
}

TEST_CASE("an object is there when the network was cut between its peer and those who need it", "[sim][object]") {
    struct body {
        static task<int> share(peer_id from, peer_id with) {
            const object<numbers> o = co_await remote_object(on(from), fn<count_from>, 10'000u, 1u);
            co_await remote(on(with), fn<keep>, o);
            co_return 0;
        }
        static task<std::string> read(peer_id at) { return remote(on(at, {.deadline = 60s}), fn<read_kept>); }
    };
    for (const duration cut : {duration(20s), duration(100s)}) {
        fleet all(4);
        all.run(body::share(all[1], all[3]));
        INFO("cut for " << cut.count() / 1'000'000'000 << " s");
        all.cut_for(cut, 2);
        all.run_for(100s);  // longer than anything is kept for those who are gone
        CHECK(all.run(body::read(all[3])) == "10000");
        g_kept.release();
        CHECK(all.comes_to_have(1, 0));
    }
}

/// Takes a while.
task<peer_id> where_it_is_read(context& ctx, object<numbers> o) {
    co_await last_of(std::move(o));
    const task_context& here = co_await get_context();
    co_await static_cast<sim::host&>(here.peer->env()).compute(1s);
    co_return ctx.self();
}

TEST_CASE("a call goes to where its objects are, unless only others have time", "[sim][object]") {
    fleet all(4);
    struct body {
        static task<int> run(const fleet& all) {
            const object<numbers> one = co_await remote_object(on(all[2]), fn<count_from>, 100'000u, 1u);
            const object<numbers> two = co_await remote_object(on(all[3]), fn<count_from>, 200'000u, 1u);
            for (int i = 0; i < 20; ++i) CHECK(co_await remote(fn<where_it_is_read>, one) == all[2]);
            const std::vector<object<numbers>> both{one, two};
            const auto in_vector = [](context& ctx, std::vector<object<numbers>>) { return ctx.self(); };
            for (int i = 0; i < 20; ++i) CHECK(co_await remote(in_vector, both) == all[3]);
            const auto [a, b] = co_await when_all(remote(fn<where_it_is_read>, two), remote(fn<where_it_is_read>, two));
            CHECK(a != b);
            // When all have something to do it need not be brought to one of them.
            std::vector<task<peer_id>> one_more;
            for (int i = 0; i < 5; ++i) one_more.push_back(remote(fn<where_it_is_read>, two));
            const std::vector<peer_id> where = co_await when_all(std::move(one_more));
            CHECK(std::ranges::count(where, all[3]) == 2);
            co_return 0;
        }
    };
    all.run(body::run(all));
}

}  // namespace covey_test_sim_object_scenes
