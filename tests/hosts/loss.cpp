// A bad network, and a host that is gone without a word.
#include <hosts/mesh.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <chrono>
#include <memory>
#include <string>
#include <vector>

using namespace covey_test;
using namespace std::chrono_literals;

TEST_CASE("20 s at 20% loss and 100 ms delay each way: nobody is declared dead, and calls get through") {
    const std::unique_ptr<network> net = network::make(5, network::switch_kind::lossy);
    if (net == nullptr) return;
    mesh_on_hosts mesh(*net, 5);
    std::vector<agent>& agents = mesh.agents;

    // Connections are made before: a new one may fail at this loss, for its handshake has 2 s.
    for (agent& caller : agents) {
        for (agent& called : agents) REQUIRE(call(caller, called) == "well");
    }

    const auto begun = steady::now();
    net->disturb(20, 100ms);
    double longest = 0;
    std::size_t calls = 0;
    int links_lost = 0;
    while (steady::now() < begun + 20s || calls < 20) {
        // One call of each to the next, in a ring whose step changes.
        std::vector<std::string> tags;
        const std::size_t step = 1 + calls / 5 % 4;
        const auto called = steady::now();
        for (std::size_t i = 0; i < 5; ++i) tags.push_back(agents[i].begin("echo", agents[(i + step) % 5].id() + " over there"));
        for (std::size_t i = 0; i < 5; ++i) {
            const agent& next = agents[(i + step) % 5];
            std::string reply = agents[i].answer(tags[i], 30s);
            // TCP may be unlucky, or this machine stand still, for so long that a link counts as lost. Then a caller calls again.
            if (reply.starts_with("error link_lost ") && ++links_lost <= 2) reply = agents[i].ask("echo", next.id() + " over there", 30s);
            CHECK(reply == "reply over there");
        }
        longest = std::max(longest, seconds_since(called));
        calls += 5;
        for (agent& a : agents) CHECK(a.view().members == 5);
    }
    const std::size_t frames_lost = net->disturb(0, 0ms);
    print_figure(std::to_string(frames_lost) + " frames were lost; " + std::to_string(calls) + " calls got through, the slowest", longest);
    CHECK(frames_lost > 0);
    CHECK(longest > 0.2);

    CHECK(eventually([&] { return mesh.agree(); }, 15s));
    for (agent& a : agents) {
        INFO("it said:\n" << a.err());
        CHECK(a.err().find(") dead\n") == std::string::npos);
        CHECK(a.members().find("@2=") == std::string::npos);
    }
}

TEST_CASE("a host that vanishes is declared dead in time, calls to it end with peer_lost, and it may come back") {
    const std::unique_ptr<network> net = network::make(5);
    if (net == nullptr) return;
    mesh_on_hosts mesh(*net, 5);
    std::vector<agent>& agents = mesh.agents;
    agent& lost = agents[4];
    REQUIRE(call(agents[0], lost) == "well");
    const std::string pending = agents[0].begin("sleep", lost.id() + " 600000");
    lost.expect("sleeping");

    const auto vanished = steady::now();
    net->unplug(4);
    // Of the profile lan, with five: a probe within 2 s that gives up after 1 s, and a suspicion of 16.8 s at the most.
    for (std::size_t i = 0; i < 4; ++i) CHECK(agents[i].forgets(lost.id(), 20s));
    print_figure("known to all", seconds_since(vanished));
    CHECK(agents[0].answer(pending, 1s).starts_with("error peer_lost "));
    for (std::size_t i = 0; i < 4; ++i) {
        const std::string late = agents[i].ask("echo", lost.id() + " anybody there", 1s);
        INFO("host" << i << ": " << late);
        CHECK((late.starts_with("error unknown_peer ") || late.starts_with("error peer_lost ")));
        for (std::size_t j = 0; j < 4; ++j) CHECK(call(agents[i], agents[j]) == "well");
    }

    net->mend();
    const auto back = steady::now();
    CHECK(eventually([&] { return mesh.agree(); }, 30s));
    print_figure("a member again", seconds_since(back));
    for (std::size_t i = 0; i < 4; ++i) {
        INFO("host" << i << ", which said:\n" << agents[i].err());
        CHECK(call(agents[i], lost) == "well");
        CHECK(call(lost, agents[i]) == "well");
        CHECK(mesh.has_said(i, 4, "dead"));
        CHECK(mesh.has_said(i, 4, "rejoined"));
    }
}
