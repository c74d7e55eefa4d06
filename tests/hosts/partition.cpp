// The network between hosts is cut, wholly or one way; the members notice what is so and nothing else, and find together again.
#include <hosts/mesh.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <chrono>
#include <string>
#include <utility>
#include <vector>

using namespace covey_test;
using namespace std::chrono_literals;

TEST_CASE("a mesh of five hosts is cut 3|2 for 20 s: both sides see it and go on, and come to one view again") {
    const std::unique_ptr<network> net = network::make(5);
    if (net == nullptr) return;
    mesh_on_hosts mesh(*net, 5);
    std::vector<agent>& agents = mesh.agents;
    const std::vector<std::vector<std::size_t>> sides{{0, 1, 2}, {3, 4}};
    // Calls that are waiting for the other side when the cut comes.
    REQUIRE(call(agents[0], agents[3]) == "well");
    REQUIRE(call(agents[4], agents[1]) == "well");
    const std::string from_three = agents[0].begin("sleep", agents[3].id() + " 600000");
    const std::string from_two = agents[4].begin("sleep", agents[1].id() + " 600000");
    agents[3].expect("sleeping");
    agents[1].expect("sleeping");

    // 20 s, and more only if that is not enough: in simulation the two of five know all three dead by then in nine cuts of ten, and
    // after 29 s in every one of a thousand. They have but each other to confirm a suspicion.
    const auto cut = steady::now();
    net->cut(sides);
    std::vector<double> seen_after(5, 0);
    const auto all_saw_it = [&] { return std::count(seen_after.begin(), seen_after.end(), 0) == 0; };
    while (steady::now() < cut + 20s || (!all_saw_it() && steady::now() < cut + limit(60s))) {
        for (const auto& side : sides) {
            for (const std::size_t i : side) {
                for (const std::size_t j : side) CHECK(call(agents[i], agents[j]) == "well");
                const agent::sight seen = agents[i].view();
                if (seen_after[i] == 0 && seen.split && seen.members == side.size()) seen_after[i] = seconds_since(cut);
            }
        }
        std::this_thread::sleep_for(100ms);  // the pace of the calls
    }
    for (const auto& side : sides) {
        for (const std::size_t i : side) {
            INFO("host" << i << ", which said:\n" << agents[i].err());
            CHECK(seen_after[i] != 0);
            const agent::sight seen = agents[i].view();
            CHECK(seen.split);
            CHECK(seen.members == side.size());
            CHECK(seen.at_most == 5);
            CHECK(mesh.has_said(i, i, "sees a partition"));
            print_figure("host" + std::to_string(i) + " saw the split", seen_after[i]);
        }
    }
    // By the death of the peer, or by the silence of the link, which is noticed after 20 s.
    for (const std::string& end : {agents[0].answer(from_three), agents[4].answer(from_two)}) {
        INFO(end);
        CHECK((end.starts_with("error peer_lost ") || end.starts_with("error link_lost ")));
    }

    net->mend();
    const auto mended = steady::now();
    const bool one_view = eventually([&] { return mesh.agree(); }, 30s);
    print_figure("one view", seconds_since(mended));
    for (std::size_t i = 0; i < 5; ++i) {
        INFO("host" << i << ", which said:\n" << agents[i].err());
        CHECK(one_view);
        // Who was declared dead on the other side begins a new life, and with it does not suspect a cut any more.
        CHECK((mesh.has_said(i, i, "sees the partition healed") || mesh.has_said(i, i, "rejoined")));
        for (agent& other : agents) CHECK(call(agents[i], other) == "well");
    }
}

TEST_CASE("what one host sends to another vanishes, both ways of the others are open: nobody is declared dead") {
    const std::unique_ptr<network> net = network::make(5);
    if (net == nullptr) return;
    mesh_on_hosts mesh(*net, 5);
    std::vector<agent>& agents = mesh.agents;
    REQUIRE(call(agents[0], agents[1]) == "well");
    REQUIRE(call(agents[1], agents[0]) == "well");

    const auto cut = steady::now();
    net->silence(0, 1);
    const std::string there = agents[0].begin("echo", agents[1].id() + " are you there");
    const std::string back = agents[1].begin("echo", agents[0].id() + " are you there");
    while (steady::now() < cut + 24s) {
        for (std::size_t i = 0; i < 5; ++i) {
            for (std::size_t j = 0; j < 5; ++j) {
                if (i + j != 1) CHECK(call(agents[i], agents[j]) == "well");
            }
            const agent::sight seen = agents[i].view();
            CHECK(seen.members == 5);
            CHECK_FALSE(seen.split);
        }
        std::this_thread::sleep_for(100ms);  // the pace of the calls
    }
    // No answer can come, and that is said: the connection is dead, not the peer.
    for (const auto& [who, tag] : {std::pair(0, there), std::pair(1, back)}) {
        const std::string end = agents[static_cast<std::size_t>(who)].answer(tag);
        INFO("host" << who << ": " << end);
        CHECK((end.starts_with("error link_lost ") || end.starts_with("error unreachable ")));
    }
    for (agent& a : agents) {
        INFO("it said:\n" << a.err());
        CHECK(a.err().find(") dead\n") == std::string::npos);
        CHECK(a.members().find("@2=") == std::string::npos);
    }

    net->hear_again(0, 1);
    const auto mended = steady::now();
    CHECK(eventually([&] { return call(agents[0], agents[1]) == "well" && call(agents[1], agents[0]) == "well"; }, 15s));
    print_figure("they reach each other again", seconds_since(mended));
    CHECK(mesh.agree());
}
