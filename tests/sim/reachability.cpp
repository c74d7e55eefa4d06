// Peers behind firewalls, relayed links, and advertised addresses.
#include <covey/covey.hpp>
#include <covey/net/key.hpp>

#include "driven_mesh.hpp"

#include <catch2/catch.hpp>

#include <filesystem>
#include <string>

#include <unistd.h>

namespace covey_test_sim_reachability {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::driven_mesh;
using sim_test::error_of;

std::string echo(std::string text) { return text; }

task<std::string> echo_at(peer_id id, std::string text) { co_return co_await remote(on(id), fn<echo>, text); }

/// A cluster key in a file, for as long as this exists.
struct key_file {
    static std::string path() { return std::filesystem::temp_directory_path() / ("covey-reachability-" + std::to_string(::getpid())); }
    key_file() { net::cluster_key::generate().save(path()); }
    key_file(const key_file&) = delete;
    key_file& operator=(const key_file&) = delete;
    ~key_file() { ::unlink(path().c_str()); }
};

void use_key(std::size_t, peer_config& config) { config.key_file = key_file::path(); }

TEST_CASE("the first call between any two peers succeeds, whichever of them accept connections", "[sim][peers][firewall]") {
    const key_file key;
    const bool refuses = GENERATE(false, true);
    const duration window = GENERATE(30s, 0s);
    const auto hide_three = [&](sim::network& net) {
        for (const sim::host_index h : {2U, 3U, 4U}) net.firewall(h, window, refuses);
    };
    driven_mesh mesh(1, 5, use_key, hide_three);
    mesh.sim.run_for(20s);
    for (std::size_t from = 0; from < 5; ++from) {
        for (std::size_t to = 0; to < 5; ++to) {
            CAPTURE(refuses, from, to);
            CHECK(mesh.run(from, echo_at(mesh.id(to), "hello")) == "hello");
        }
    }
    const std::uint64_t members_and_epochs = mesh.peers[0]->mesh_view()->digest;
    mesh.sim.run_for(120s);
    for (const auto& each : mesh.peers) CHECK(each->mesh_view()->digest == members_and_epochs);
}

TEST_CASE("two peers that refuse connections call each other at nearly the same time", "[sim][peers][firewall]") {
    const auto hide_two = [](sim::network& net) {
        for (const sim::host_index h : {2U, 3U}) net.firewall(h, 30s, true);
    };
    for (duration offset{}; offset < 4ms; offset += 200us) {
        CAPTURE(offset.count());
        driven_mesh mesh(1, 4, [](std::size_t, peer_config&) {}, hide_two);
        mesh.sim.run_for(20s);
        auto& first = mesh.start(2, echo_at(mesh.id(3), "first"));
        mesh.sim.run_for(offset);
        CHECK(mesh.run(3, echo_at(mesh.id(2), "second")) == "second");
        REQUIRE(mesh.sim.run_until([&first] { return first.done(); }, 10s));
        CHECK(first.result() == "first");
    }
}

TEST_CASE("the first call to a hidden peer succeeds on a slow network", "[sim][peers][firewall]") {
    const key_file key;
    const bool refuses = GENERATE(false, true);
    const bool is_caller_hidden = GENERATE(false, true);
    const bool are_both_near = GENERATE(false, true);  // only the way to the peers that accept connections is slow
    const duration delay = GENERATE(2ms, 10ms, 25ms, 50ms, 80ms);
    CAPTURE(refuses, is_caller_hidden, are_both_near, delay.count());
    driven_mesh mesh(1, 4, use_key, [&](sim::network& net) {
        net.firewall(3, 30s, refuses);
        if (is_caller_hidden) net.firewall(2, 30s, refuses);
        for (sim::host_index h = 0; h < (are_both_near ? 2U : 4U); ++h) net.set_faults(h, {.delay_min = delay});
    });
    mesh.sim.run_for(20s);
    const std::uint64_t members_and_epochs = mesh.peers[0]->mesh_view()->digest;
    CHECK(mesh.run(2, echo_at(mesh.id(3), "hello")) == "hello");
    mesh.sim.run_for(60s);
    for (const auto& each : mesh.peers) CHECK(each->mesh_view()->digest == members_and_epochs);
}

TEST_CASE("two hidden peers link through distant relays, of which some cannot reach both", "[sim][peers][firewall]") {
    const key_file key;
    const bool refuses = GENERATE(false, true);
    const duration delay = GENERATE(100ms, 200ms);
    const std::uint64_t seed = GENERATE(1U, 9U);
    CAPTURE(refuses, delay.count(), seed);
    driven_mesh mesh(seed, 6, use_key, [&](sim::network& net) {
        for (const sim::host_index h : {2U, 3U}) net.firewall(h, 30s, refuses);
        for (const sim::host_index h : {0U, 1U}) net.set_faults(h, {.delay_min = delay});
    });
    mesh.sim.run_for(20s);
    CHECK(mesh.run(2, echo_at(mesh.id(3), "hello")) == "hello");
}

TEST_CASE("two hidden peers link in the profile wan, which tries a relay later", "[sim][peers][firewall]") {
    const key_file key;
    const bool refuses = GENERATE(false, true);
    const duration delay = GENERATE(20ms, 45ms, 250ms);
    CAPTURE(refuses, delay.count());
    const auto use_wan = [](std::size_t index, peer_config& config) {
        use_key(index, config);
        config.membership = mesh::profile::wan();
    };
    driven_mesh mesh(1, 4, use_wan, [&](sim::network& net) {
        for (const sim::host_index h : {2U, 3U}) net.firewall(h, 30s, refuses);
        net.set_faults({.delay_min = delay});
    });
    mesh.sim.run_for(20s);
    CHECK(mesh.run(2, echo_at(mesh.id(3), "hello")) == "hello");
}

TEST_CASE("the first call to a killed peer fails soon on a fast network", "[sim][peers][firewall]") {
    driven_mesh mesh(3, 4);
    const peer_id killed = mesh.id(3);
    for (const sim::host_index h : {0U, 1U}) mesh.sim.net().isolate(h);  // they have links to it, and would report its death
    mesh.kill(3);
    const time_point begin = mesh.sim.now();
    CHECK(mesh.run(2, error_of(echo_at(killed, ""))) == errc::unreachable);
    CHECK(mesh.sim.now() - begin < 500ms);
}

TEST_CASE("a relayed link carries large values, outlives its relay, and gives way to a direct link", "[sim][peers][firewall]") {
    driven_mesh mesh(2, 4, nullptr, [](sim::network& net) {
        for (const sim::host_index h : {2U, 3U}) net.firewall(h, 30s);
    });
    std::string large(std::size_t{3} << 20, ' ');
    for (char& each : large) each = static_cast<char>(mesh.sim.random().next());
    CHECK((mesh.run(2, echo_at(mesh.id(3), large)) == large));

    const std::size_t killed = GENERATE(0U, 1U);
    mesh.kill(killed);
    mesh.sim.run_for(10s);
    CHECK(mesh.run(3, echo_at(mesh.id(2), "again")) == "again");

    mesh.sim.net().heal();
    mesh.sim.run_for(40s);
    mesh.sim.net().isolate(killed == 0 ? 1 : 0);
    CHECK(mesh.run(2, timeout(echo_at(mesh.id(3), "direct"), 100ms)) == "direct");
}

TEST_CASE("a call to a peer that nobody reaches fails within the connection limit", "[sim][peers][firewall]") {
    driven_mesh mesh(3, 4);
    mesh.sim.net().isolate(3);
    const time_point begin = mesh.sim.now();
    CHECK(mesh.run(2, error_of(echo_at(mesh.id(3), ""))) == errc::unreachable);
    CHECK(mesh.sim.now() - begin <= call_service::connect_limit + 10ms);
}

TEST_CASE("a peer tells the others its advertised address", "[sim][peers][advertise]") {
    const key_file key;
    // Nothing is at the address of the last one, as behind NAT without port mapping.
    driven_mesh mesh(1, 3, [](std::size_t index, peer_config& config) {
        use_key(index, config);
        config.bind = "0.0.0.0:7400";
        config.advertise = std::array{"10.0.0.1", "10.0.0.2:0", "10.9.9.9:17400"}[index];
    });
    mesh.sim.run_for(20s);
    CHECK(to_string(mesh.peers[1]->address()) == "10.0.0.2:7400");
    CHECK(to_string(mesh.peers[2]->address()) == "10.9.9.9:17400");
    CHECK(to_string(mesh.peers[2]->bound_address()) == "10.0.0.3:7400");
    for (std::size_t i = 0; i < 3; ++i) {
        CHECK(mesh.peers[0]->find(mesh.id(i)).value().address() == mesh.peers[i]->address());
        CHECK(mesh.run(i, echo_at(mesh.id((i + 1) % 3), "hello")) == "hello");
    }
}

TEST_CASE("an address that cannot be advertised is refused", "[sim][peers][advertise]") {
    sim::simulation sim(1);
    const auto start = [&sim](const char* advertise) {
        peer_config config;
        config.advertise = advertise;
        const peer made(sim.add_host(), config);
    };
    CHECK_THROWS_WITH(start("0.0.0.0:7400"), Catch::Contains("nobody can connect"));
    CHECK_THROWS_WITH(start("10.0.0.2"), Catch::Contains("without a cluster key"));
}

TEST_CASE("a peer that advertises loopback cannot join a mesh on other hosts", "[sim][peers][advertise]") {
    driven_mesh mesh(1, 2);
    peer_config config;
    config.bind = "127.0.0.1:7500";
    config.advertise = "127.0.0.1:7501";
    config.join = {"10.0.0.1:7400"};
    // On the seed's own host only the seed knows that the mesh has others.
    sim::host& host = GENERATE(false, true) ? mesh.sim.at(0) : mesh.sim.add_host();
    mesh.peers.push_back(std::make_unique<peer>(host, config));
    CHECK_THROWS_WITH(mesh.run(2, mesh.peers[2]->wait_until_joined(10s)),
                      Catch::Contains("loopback address 127.0.0.1:7501") && Catch::Contains("--covey-advertise"));
    mesh.sim.run_for(30s);
    CHECK(mesh.peers[0]->members().size() == 2);
    CHECK(mesh.peers[2]->members().size() == 1);
}

}  // namespace covey_test_sim_reachability
