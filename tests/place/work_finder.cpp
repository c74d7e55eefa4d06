// Who looks for work, and who has some: the protocol by itself.
#include <covey/core/hash.hpp>
#include <covey/place/work_finder.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <map>
#include <set>
#include <vector>

namespace covey_test_work_finder {

using namespace covey;
using namespace std::chrono_literals;
using place::work_finder;

std::vector<work_finder::other> others_of(std::uint64_t self, std::uint64_t n) {
    std::vector<work_finder::other> all;
    // Spread over all ids, as random ones are.
    for (std::uint64_t i = 1; i <= n; ++i) {
        if (i != self) all.push_back({peer_id{i * (UINT64_MAX / (n + 1))}});
    }
    return all;
}
peer_id id_of(std::uint64_t i, std::uint64_t n) { return peer_id{i * (UINT64_MAX / (n + 1))}; }

/// All that it asks in a search in which nobody has anything.
std::vector<peer_id> search_in_vain(work_finder& w, bool stands = true) {
    std::vector<peer_id> asked;
    w.begin_search(1s);
    while (const auto whom = w.next(12345 + asked.size())) {
        asked.push_back(*whom);
        REQUIRE(asked.size() < 200);
        w.on_answer(*whom, 0, stands, {});
    }
    return asked;
}

TEST_CASE("a peer without work asks some, stands in line there, and is silent", "[place]") {
    constexpr std::uint64_t n = 1000;
    work_finder w(id_of(500, n), 1);
    w.set_others(others_of(500, n));
    CHECK(w.lifelines().size() >= 9);
    CHECK(w.lifelines().size() <= 12);
    const std::vector<peer_id> asked = search_in_vain(w);
    CHECK(asked.size() <= w.lifelines().size() + work_finder::chances);
    CHECK(std::set<peer_id>(asked.begin(), asked.end()).size() == asked.size());
    for (const peer_id each : w.lifelines()) CHECK(std::count(asked.begin(), asked.end(), each) == 1);
    // They all know of it. Only chance may bring it to others.
    CHECK(search_in_vain(w).size() <= work_finder::chances);
}

TEST_CASE("lifelines reach everybody, and hardly change when one comes or goes", "[place]") {
    constexpr std::uint64_t n = 200;
    std::map<peer_id, std::vector<peer_id>> graph;
    std::size_t changed = 0;
    for (std::uint64_t i = 1; i <= n; ++i) {
        work_finder w(id_of(i, n), 1);
        std::vector<work_finder::other> all = others_of(i, n);
        w.set_others(all);
        const std::vector<peer_id> before(w.lifelines().begin(), w.lifelines().end());
        graph[id_of(i, n)] = before;
        if (i == 77) continue;
        std::erase_if(all, [](const work_finder::other& each) { return each.id == id_of(77, n); });
        w.set_others(all);
        for (const peer_id each : w.lifelines()) changed += std::count(before.begin(), before.end(), each) == 0 ? 1 : 0;
    }
    std::set<peer_id> seen{id_of(1, n)};
    std::vector<peer_id> open{id_of(1, n)};
    int steps = 0;
    for (; seen.size() < n && steps < 20; ++steps) {
        std::vector<peer_id> next;
        for (const peer_id each : open) {
            for (const peer_id further : graph[each]) {
                if (seen.insert(further).second) next.push_back(further);
            }
        }
        open = next;
    }
    CHECK(seen.size() == n);
    CHECK(steps <= 8);  // log2(200) is 7.6
    CHECK(changed <= 12);
}

TEST_CASE("whoever has work tells as many as he has calls for, and they pass it on", "[place]") {
    constexpr std::uint64_t n = 1000;
    work_finder root(id_of(1, n), 1);
    root.set_others(others_of(1, n));
    CHECK(root.has_listeners());
    const std::vector<work_finder::message> told = root.on_backlog(500);
    CHECK(told.size() == root.lifelines().size());
    std::uint32_t threads = 0;
    for (const work_finder::message& each : told) threads += each.what.threads;
    CHECK(threads == 500);
    // Nobody new: those who were told come by themselves.
    CHECK_FALSE(root.has_listeners());
    CHECK(root.on_backlog(500).empty());
    CHECK(root.on_question(told[0].to, 0));
    CHECK(root.has_listeners());
    CHECK(root.on_backlog(500).size() == 1);

    // One that is told keeps a part for itself and tells others of the rest; it asks the one with the work first.
    work_finder w(told[0].to, 4);
    std::vector<work_finder::other> all = others_of(0, n);
    std::erase_if(all, [&](const work_finder::other& each) { return each.id == told[0].to; });
    w.set_others(all);
    const auto further = w.on_notice(id_of(1, n), {id_of(1, n), 50});
    threads = 0;
    for (const work_finder::message& each : further) {
        threads += each.what.threads;
        CHECK(each.what.where == id_of(1, n));
        CHECK(each.to != id_of(1, n));
    }
    CHECK(threads == 46);
    CHECK(w.on_notice(id_of(1, n), {id_of(1, n), 3}).empty());
    w.begin_search(1s);
    CHECK(w.next(7) == id_of(1, n));
}

TEST_CASE("who takes none passes on all that he hears of", "[place]") {
    work_finder w(id_of(1, 5), 4);
    w.set_others(others_of(1, 5));
    const work_finder::notice heard{.where = id_of(2, 5), .threads = 3};
    CHECK(w.on_notice(id_of(2, 5), heard).empty());  // he has threads for that
    w.take_none();
    std::uint32_t threads = 0;
    for (const work_finder::message& each : w.on_notice(id_of(2, 5), heard)) {
        CHECK(each.to != id_of(2, 5));
        threads += each.what.threads;
    }
    CHECK(threads == 3);
}

TEST_CASE("who has none names the one that gave him his last", "[place]") {
    work_finder w(peer_id{1}, 1);
    w.set_others({{peer_id{2}}, {peer_id{3}}, {peer_id{4}}});
    w.begin_search(1s);
    const peer_id first = *w.next(0);
    const peer_id source{first == peer_id{4} ? std::uint64_t{3} : std::uint64_t{4}};
    w.on_answer(first, 0, true, source);
    CHECK(w.next(0) == source);
    w.on_answer(source, 5, false, {});
    CHECK(w.lead() == source);
    w.begin_search(1s);
    w.on_answer(source, 0, true, peer_id{1});  // itself: no use
    CHECK(w.lead() == peer_id{});
}

TEST_CASE("a search follows one hint of those who have none, and then asks by chance", "[place]") {
    constexpr std::uint64_t n = 1000;
    work_finder w(id_of(500, n), 1);
    w.set_others(others_of(500, n));
    w.begin_search(1s);
    w.on_answer(*w.next(1), 0, false, id_of(7, n));
    CHECK(w.next(2) == id_of(7, n));
    w.on_answer(id_of(7, n), 0, false, id_of(8, n));
    CHECK(w.next(3) != id_of(8, n));
    w.begin_search(1s);
    w.on_answer(*w.next(4), 0, false, id_of(9, n));
    CHECK(w.next(5) == id_of(9, n));
}

TEST_CASE("who gave all that he was asked for is asked first the next time", "[place]") {
    constexpr std::uint64_t n = 1000;
    work_finder w(id_of(500, n), 4);
    w.set_others(others_of(500, n));
    w.begin_search(1s);
    const peer_id rich = *w.next(1);
    w.on_answer(rich, 4, false, {});
    CHECK(w.lead() == rich);
    w.begin_search(1s);
    CHECK(w.next(2) == rich);
    w.on_answer(rich, 3, false, {});  // that was half of what he had
    CHECK(w.lead() == peer_id{});
    w.begin_search(1s);
    CHECK(w.next(3) != rich);
}

TEST_CASE("who brings the news stays in the line of those to whom he brings it", "[place]") {
    work_finder w(peer_id{1}, 1);
    w.set_others({{peer_id{2}}, {peer_id{3}}, {peer_id{4}}});
    CHECK(w.on_question(peer_id{2}, 0));
    CHECK(w.on_question(peer_id{3}, 0));
    const auto told = w.on_notice(peer_id{2}, {peer_id{3}, 9});
    REQUIRE(told.size() == 1);
    CHECK(told[0].to == peer_id{4});
    CHECK(w.line_length() == 2);
    CHECK(w.on_backlog(9).size() == 2);
    CHECK(w.line_length() == 0);
}

TEST_CASE("everybody is told once more when somebody has come or gone", "[place]") {
    work_finder w(peer_id{1}, 1);
    w.set_others({{peer_id{2}}, {peer_id{3}}});
    CHECK(w.on_backlog(9).size() == 2);
    CHECK_FALSE(w.has_listeners());
    w.set_others({{peer_id{2}}, {peer_id{3}}, {peer_id{4}}});
    CHECK(w.on_backlog(9).size() == 3);
}

TEST_CASE("a peer wants more at a time when what it gets lasts for a moment only", "[place]") {
    work_finder w(peer_id{1}, 2);
    CHECK(w.appetite() == 2);
    for (int i = 0; i < 20; ++i) w.begin_search(100us);
    CHECK(w.appetite() == work_finder::appetite_max);
    w.begin_search(10ms);
    CHECK(w.appetite() == work_finder::appetite_max);
    for (int i = 0; i < 20; ++i) w.begin_search(1s);
    CHECK(w.appetite() == 2);
    // More is no use if it was not given what it wanted.
    w.on_answer(peer_id{7}, 1, false, {});
    w.begin_search(100us);
    CHECK(w.appetite() == 2);
    w.on_answer(peer_id{7}, 2, false, {});
    w.begin_search(100us);
    CHECK(w.appetite() == 4);
}

TEST_CASE("those who are gone are forgotten, and lines are bounded", "[place]") {
    constexpr std::uint64_t n = 300;
    work_finder w(id_of(1, n), 1);
    w.set_others(others_of(1, n));
    for (std::uint64_t i = 2; i <= n; ++i) CHECK(w.on_question(id_of(i, n), 0) == (i < 2 + work_finder::line_max));
    CHECK(w.line_length() == work_finder::line_max);
    CHECK_FALSE(w.on_question(peer_id{17}, 0));  // no member
    search_in_vain(w);
    w.set_others({{id_of(2, n)}});
    CHECK(w.line_length() == 1);
    CHECK(w.lifelines().size() == 1);
    w.set_others({});
    CHECK_FALSE(w.has_listeners());
    CHECK(w.on_backlog(10).empty());
    CHECK(search_in_vain(w).empty());
}

TEST_CASE("in a large mesh, any number of searches asks only a few members", "[place]") {
    constexpr std::uint64_t n = 1000;
    work_finder w(id_of(1, n), 1);
    w.set_others(others_of(1, n));
    std::set<peer_id> asked;
    for (std::uint64_t search = 0; search < 500; ++search) {
        w.begin_search(1s);
        while (const auto whom = w.next(mix64(search))) asked.insert(*whom);
    }
    CHECK(asked.size() > w.lifelines().size() + work_finder::chances);
    CHECK(asked.size() <= w.lifelines().size() + work_finder::chance_points);
}

}  // namespace covey_test_work_finder
