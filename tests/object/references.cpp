// Who refers to what, and who reads from whom: the state machines alone.
#include <covey/object/detail/borrowings.hpp>
#include <covey/object/detail/holders.hpp>
#include <covey/object/detail/spread.hpp>
#include <covey/object/detail/successors.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <chrono>
#include <map>
#include <memory>
#include <optional>
#include <random>
#include <vector>

namespace covey_test_references {

using namespace covey;
using namespace covey::detail;
using namespace std::chrono_literals;

const peer_id self{1}, owner{2}, second{3}, third{4}, sender{5};
const object_info thing{.id = {owner, 7}, .bytes = 10, .keepers = {owner, second, third}};

time_point at(duration since_start) { return time_point() + since_start; }

TEST_CASE("a handle on its way keeps its object until it has come, or for a minute", "[object][references]") {
    holders all;
    holders::references released;
    const auto object = std::make_shared<int>(1);
    const std::uint64_t first = all.send(object, at(0s)), lost = all.send(object, at(1s));
    CHECK(first != lost);
    all.arrived(first, released);
    all.arrived(first, released);
    CHECK(released.size() == 1);
    all.look_around(at(holders::sent_for), released);
    CHECK(released.size() == 1);
    CHECK_FALSE(all.empty());
    all.look_around(at(holders::sent_for + 1s), released);
    CHECK(released.size() == 2);
    CHECK(all.empty());
}

TEST_CASE("each peer counts once, and one that died for a while longer", "[object][references]") {
    holders all;
    holders::references released;
    const auto object = std::make_shared<int>(1);
    all.take(second, thing.id, object);
    all.take(second, thing.id, object);
    all.take(third, thing.id, object);
    CHECK(object.use_count() == 3);
    all.leave(second, thing.id, released);
    all.leave(second, thing.id, released);
    CHECK(released.size() == 1);
    all.lose(third, at(0s));
    CHECK(all.peers().empty());
    all.look_around(at(holders::mourned_for - 1s), released, true);
    all.look_around(at(holders::mourned_for), released);
    CHECK(released.size() == 1);  // there was a cut a moment ago
    all.look_around(at(2 * holders::mourned_for), released);
    CHECK(released.size() == 2);
    CHECK(all.empty());
}

TEST_CASE("the owner is told first, and only then who sent the handle", "[object][references]") {
    borrowings all;
    borrowings::references released;
    all.came(thing, sender, 40);
    CHECK(all.waiting() == std::vector{owner});
    const auto news = all.next(owner);
    REQUIRE(news);
    CHECK(news->taken == std::vector{thing.id});
    CHECK_FALSE(all.next(sender));
    CHECK_FALSE(all.next(owner));  // one letter at a time
    all.told(owner, *news, {}, released);
    const auto thanks = all.next(sender);
    REQUIRE(thanks);
    CHECK(thanks->arrived == std::vector<std::uint64_t>{40});
    all.told(sender, *thanks, {}, released);

    // A second handle is no news to the owner.
    all.came(thing, sender, 41);
    CHECK(all.waiting() == std::vector{sender});
    const auto more = all.next(sender);
    REQUIRE(more);
    all.told(sender, *more, {}, released);

    all.left(thing.id, released);
    const auto last = all.next(owner);
    REQUIRE(last);
    CHECK(last->left == std::vector{thing.id});
    all.told(owner, *last, {}, released);
    CHECK_FALSE(all.next(owner));
    CHECK_FALSE(all.next(sender));
    CHECK(all.empty());
}

TEST_CASE("a letter that may be lost is written again with what is so by then", "[object][references]") {
    borrowings all;
    borrowings::references released;
    all.came(thing, owner, 1);
    const auto news = all.next(owner);
    REQUIRE(news);
    CHECK(news->arrived == std::vector<std::uint64_t>{1});
    all.left(thing.id, released);
    all.not_told(owner, *news);
    const auto again = all.next(owner);
    REQUIRE(again);
    CHECK(again->taken.empty());
    CHECK(again->left == std::vector{thing.id});
    CHECK(again->arrived == std::vector<std::uint64_t>{1});
    all.told(owner, *again, {}, released);
    CHECK_FALSE(all.next(owner));
    CHECK(all.empty());
}

TEST_CASE("when a keeper is gone, or has not got it, the next one is told, and after the last nobody", "[object][references]") {
    borrowings all;
    borrowings::references released;
    all.came(thing, sender, 40);
    const auto lost = all.next(owner);
    REQUIRE(lost);
    all.lose(owner, {}, released);
    all.told(owner, *lost, {}, released);  // too late
    const auto news = all.next(second);
    REQUIRE(news);
    CHECK(news->taken == std::vector{thing.id});
    all.told(second, *news, {thing.id}, released);
    const auto last = all.next(third);
    REQUIRE(last);
    CHECK(last->taken == std::vector{thing.id});
    all.told(third, *last, {}, released);
    all.lose(third, {}, released);
    const auto thanks = all.next(sender);
    REQUIRE(thanks);
    all.told(sender, *thanks, {}, released);
    for (const peer_id each : {sender, second}) CHECK_FALSE(all.next(each));
    all.left(thing.id, released);
    CHECK(all.lost() == std::vector{owner, third});  // they are told if they return
    all.expire(at(0s));
    all.expire(at(borrowings::owed_for));
    CHECK(all.empty());
}

TEST_CASE("when the last keeper comes back it is told again", "[object][references]") {
    borrowings all;
    borrowings::references released;
    const object_info only{.id = thing.id, .bytes = 10, .keepers = {owner}};
    all.came(only, sender, 1);
    all.told(owner, *all.next(owner), {}, released);
    all.lose(owner, {}, released);
    CHECK(all.lost() == std::vector<peer_id>{owner});
    CHECK_FALSE(all.has_to_do_with(owner));
    all.came(only, sender, 2);  // nobody is there to be told, so who has sent it need not wait
    CHECK_FALSE(all.next(owner));
    CHECK(all.next(sender)->arrived == std::vector<std::uint64_t>{1, 2});
    all.found(owner);
    CHECK(all.lost().empty());
    CHECK(all.next(owner)->taken == std::vector<object_id>{only.id});

    all.lose(owner, {}, released);
    all.left(only.id, released);
    CHECK(all.waiting().empty());
    REQUIRE(all.lost() == std::vector<peer_id>{owner});  // which may still count this peer
    if (GENERATE(false, true)) {
        all.found(owner);
        CHECK(all.next(owner)->left == std::vector<object_id>{only.id});
    } else {
        all.expire(at(0s));
        all.expire(at(borrowings::owed_for));
    }
    CHECK(all.lost().empty());
}

TEST_CASE("an owner that returns keeps its object until a replica counts the borrower", "[object][references]") {
    borrowings all;
    borrowings::references released;
    const object_info copied{.id = thing.id, .bytes = 10, .keepers = {owner, second}};
    const std::vector<object_id> ids{copied.id};
    all.came(copied, sender, 1);
    all.told(owner, *all.next(owner), {}, released);
    all.lose(owner, {}, released);
    const reference_news to_replica = *all.next(second);
    all.found(owner);
    CHECK_FALSE(all.next(owner));
    REQUIRE(all.lost() == std::vector{owner});
    if (GENERATE(false, true)) {
        all.told(second, to_replica, {}, released);
        all.found(owner);
        CHECK(all.next(owner)->left == ids);
    } else {
        all.lose(second, {}, released);
        CHECK(all.take_orphans() == ids);
        all.end_search(copied.id, released);
        all.found(owner);
        const reference_news to_owner = *all.next(owner);
        CHECK((to_owner.taken == ids && to_owner.left.empty()));
    }
}

TEST_CASE("a handle that goes after a letter of unknown fate is reported as gone", "[object][references]") {
    borrowings all;
    borrowings::references released;
    all.came(thing, sender, 1);
    all.not_told(owner, *all.next(owner));
    all.left(thing.id, released);
    CHECK(all.next(owner)->left == std::vector{thing.id});
}

TEST_CASE("when a keeper leaves, the one to whom it gave the object is told", "[object][references]") {
    const std::vector<peer_id> heirs{peer_id{20}, peer_id{21}, peer_id{22}};
    successors left;
    left.set(owner, heirs);
    const peer_id heir = left.find(owner, thing.id);
    CHECK(std::find(heirs.begin(), heirs.end(), heir) != heirs.end());
    CHECK(left.find(second, thing.id) == second);
    left.set(heir, {third});
    CHECK(left.find(owner, thing.id) == third);

    borrowings all;
    borrowings::references released;
    all.came(thing, owner, 40);
    const auto news = all.next(owner);
    REQUIRE(news);
    all.told(owner, *news, {}, released);
    all.lose(owner, heirs, released);
    const auto again = all.next(heir);
    REQUIRE(again);
    CHECK(again->taken == std::vector{thing.id});
}

TEST_CASE("what a handle was read from stays until the owner knows", "[object][references]") {
    borrowings all;
    borrowings::references released;
    all.came(thing, std::make_shared<int>(1), released);
    const auto news = all.next(owner);
    REQUIRE(news);
    CHECK(released.empty());
    all.told(owner, *news, {}, released);
    CHECK(released.size() == 1);
}

TEST_CASE("readers make a tree in which nobody gives to more than two", "[object][spread]") {
    spread all(owner);
    std::map<peer_id, int> gives;
    for (std::uint64_t i = 10; i < 60; ++i) {
        const peer_id from = all.source_for(peer_id{i}, {});
        REQUIRE(from);
        ++gives[from];
    }
    for (const auto& [who, n] : gives) CHECK(n <= 2);
    CHECK(all.who().size() == 51);
    CHECK(all.who().front() == owner);

    // One that failed is not asked again, nor is one that reads from this very reader.
    const peer_id reader{10};
    const std::vector<peer_id> failed{owner};
    const peer_id other = all.source_for(reader, failed);
    CHECK(other != owner);
    CHECK(other != reader);
    std::vector<peer_id> everybody = all.who();
    CHECK_FALSE(all.source_for(reader, everybody));
}

TEST_CASE("readers form chains of a bounded length before anybody gives to two", "[object][spread]") {
    spread all(owner);
    for (std::uint64_t i = 0; i < 8; ++i) CHECK(all.source_for(peer_id{10 + i}, {}, 4) == (i % 4 == 0 ? owner : peer_id{9 + i}));
    CHECK(all.source_for(peer_id{18}, {}, 4) == peer_id{10});
}

TEST_CASE("readers never wait for each other in a cycle, even if releases arrive late", "[object][references]") {
    for (unsigned seed = 1; seed <= 50; ++seed) {
        CAPTURE(seed);
        std::mt19937 random(seed);
        spread tree(owner);
        std::map<peer_id, peer_id> reads_from;
        const auto any_reader = [&random] { return peer_id{10 + random() % 12}; };
        for (int step = 0; step < 200; ++step) {
            if (random() % 3 == 0) tree.remove(any_reader());  // it keeps reading
            const peer_id reader = any_reader();
            const std::vector<peer_id> failed{reads_from[reader] != owner ? reads_from[reader] : peer_id{}, any_reader()};
            peer_id at = reads_from[reader] = tree.source_for(reader, failed, seed % 4);
            while (at != owner && at != reader) at = reads_from.at(at);
            REQUIRE(at == owner);
        }
    }
}

}  // namespace covey_test_references
