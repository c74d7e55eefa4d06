// Process limits take effect when a peer starts, and errors name them.
#include <covey/covey.hpp>

#include <covey/actor/detail/lease_voter.hpp>
#include <covey/core/detail/process_limits.hpp>
#include <covey/core/metrics.hpp>
#include <covey/group/cpu_group.hpp>

#include <call/support.hpp>

#include <initializer_list>
#include <string>
#include <vector>

namespace covey_test_process_limits {

using namespace covey;
using covey_test_call::outcome;
using covey_test_call::outcome_of;
namespace limits = covey::detail::process_limits;

/// A config with some limits. Restores the limits of the process at its end.
class limited {
public:
    explicit limited(std::initializer_list<const char*> settings) {
        for (const limits::limit* each : limits::all) m_saved.push_back(each->get());
        for (const char* each : settings) config.set_limit(each);
    }
    ~limited() {
        for (std::size_t i = 0; i < m_saved.size(); ++i) limits::all[i]->value = m_saved[i];
    }

    peer_config config;

private:
    std::vector<std::size_t> m_saved;
};

struct cell {
    int value = 0;
};

std::atomic<int> lengths{0};
std::size_t length(const std::string& text) {
    ++lengths;
    return text.size();
}

void check_refused(const outcome& result, errc code, const std::string& text) {
    CHECK_THAT(result.text, Catch::Contains(text));
    CHECK(result.code == code);
}

TEST_CASE("every process limit is validated when set and applied when a peer starts", "[peer][limits]") {
    limited all({});
    const auto largest_usable = [](const limits::limit* of) { return of == &limits::stack_bytes ? std::size_t{64} << 20 : of->max; };
    for (const limits::limit* each : limits::all) {
        const std::string name(each->name);
        CHECK_THROWS_WITH(all.config.set_limit(name + "=" + std::to_string(2 * each->max)), Catch::Contains(name + " must be"));
        all.config.set_limit(name + "=" + std::to_string(largest_usable(each)));
    }
    CHECK(limits::memory_links_max.get() == pool::memories_max);
    CHECK(limits::metric_series_max.get() == metrics::max_series);
    const covey_test_call::group peers(1, all.config);
    for (const limits::limit* each : limits::all) CHECK(each->get() == largest_usable(each));

    pool workers({.threads = 1});
    std::size_t links = 0;
    while (workers.reserve_memory() != nullptr) ++links;
    CHECK(links == 512);
}

TEST_CASE("gangs, groups and actor meshes beyond their limits are refused by name", "[peer][limits]") {
    limited small({"gang_size_max=1100", "Group-Size-Max = 1", "mesh_actors_max=2"});
    small.config.add_resource("slots=2000");
    covey_test_call::group peers(1, small.config);
    peer& self = peers[0];
    CHECK(outcome_of(self, make_gang(1100, {.resources = "slots=1"})).ended);
    CHECK_THROWS_WITH(make_gang(1101, {.resources = "slots=1"}), Catch::Contains("gang_size_max is 1100"));
    CHECK(outcome_of(self, cpu_group::join("one", 1)).ended);
    check_refused(outcome_of(self, cpu_group::join("two", 2)), errc::bad_argument, "group_size_max is 1");
    CHECK(outcome_of(self, spawn_mesh<cell>(2)).ended);
    check_refused(outcome_of(self, spawn_mesh<cell>(3)), errc::bad_argument, "mesh_actors_max is 2");
}

TEST_CASE("a full actor directory is named, also when it is on other peers", "[peer][limits]") {
    const limited small({"actor_names_max=1"});
    covey_test_call::group peers(4, small.config);
    REQUIRE(outcome_of(peers[0], spawn_actor<cell>({.name = "first"})).ended);
    // Three of the four peers store a name, so one of these targets only asks others.
    for (std::size_t i = 0; i < 4; ++i) {
        const std::string name = "second";
        check_refused(outcome_of(peers[0], spawn_actor<cell>({.target = peers.id(i), .name = name})), errc::overloaded,
                      "actor_names_max is 1");
    }
}

TEST_CASE("a voter at a low lease limit forgets unused names", "[peer][limits]") {
    const limited small({"leases_max=1"});
    covey::detail::apply_process_limits(small.config);
    covey::detail::lease_voter voter;
    covey::detail::lease_bid bid;
    for (const char* name : {"a", "b", "c"}) {
        bid.name = name;
        voter.prepare(bid, time_point() + std::chrono::hours(1));
        CHECK(voter.size() == 1);
    }
}

task<object<std::size_t>> length_on(peer_id where, std::size_t bytes) {
    const std::string text(bytes, 'x');
    co_return co_await remote_object(on(where, {.idempotent = true}), fn<length>, text);
}
task<void> fetch(object<std::size_t> value) { co_await value.get(); }

TEST_CASE("lineage is kept for arguments up to the configured size, and a replica beyond it", "[peer][limits][waits]") {
    const limited large({"lineage_call_bytes_max=3MiB"});
    covey_test_call::group peers(2, large.config);
    const auto within = peers[0].run(length_on(peers.id(1), 2 << 20)), beyond = peers[0].run(length_on(peers.id(1), 4 << 20));
    peers[1].close();
    lengths = 0;
    CHECK(outcome_of(peers[0], fetch(beyond)).ended);
    CHECK(lengths == 0);
    CHECK(outcome_of(peers[0], fetch(within)).ended);
    CHECK(lengths == 1);
}

}  // namespace covey_test_process_limits
