// Leases: what a voter gives, when a holder has it, and both between real peers.
#include <covey/actor/lease.hpp>
#include <covey/core/detail/process_limits.hpp>

#include <covey/actor/detail/lease_holder.hpp>
#include <covey/actor/detail/lease_voter.hpp>
#include <covey/core/error.hpp>
#include <covey/task/timeout.hpp>

#include <call/support.hpp>

#include <array>
#include <chrono>
#include <string>
#include <thread>
#include <utility>
#include <vector>

namespace covey_test_lease {

using namespace covey;
using namespace std::chrono_literals;
using covey_test_call::group;
using covey_test_call::outcome;
using covey_test_call::outcome_of;
using detail::lease_bid;
using detail::lease_holder;
using detail::lease_round;
using detail::lease_vote;
using detail::lease_voter;
using answer = lease_vote::answer;
using purpose = lease_bid::purpose;
using stage = lease_holder::stage;

constexpr time_point start = time_point{} + 1000s;

lease_bid bid_of(std::uint64_t bidder, std::uint64_t number = 1, const std::string& name = "leader") {
    lease_bid bid;
    bid.name = name;
    bid.number = number;
    bid.bidder = bidder;
    bid.by = peer_id{100 + bidder};
    bid.length = 10s;
    return bid;
}

TEST_CASE("a voter gives a lease to one at a time", "[actor][lease]") {
    lease_voter voter;
    CHECK(voter.prepare(bid_of(1, 1), start).is == answer::given);
    // The same number is another's no more, a higher one is.
    CHECK(voter.prepare(bid_of(2, 1), start).is == answer::outbid);
    CHECK(voter.prepare(bid_of(2, 5), start).is == answer::given);
    const lease_vote outbid = voter.accept(bid_of(1, 1), start);
    CHECK(outbid.is == answer::outbid);
    CHECK(outbid.number == 5);
    CHECK(voter.accept(bid_of(2, 5), start).is == answer::given);
    // While it is his, others get no promise that would keep him from renewing it.
    const lease_vote held = voter.prepare(bid_of(1, 9), start + 4s);
    CHECK(held.is == answer::held);
    CHECK(held.holder == peer_id{102});
    CHECK(held.left == 6s + 200ms);
    CHECK(voter.accept(bid_of(1, 9), start + 4s).is == answer::held);
    CHECK(voter.accept(bid_of(2, 5), start + 4s).is == answer::given);
    // It lasts longer here than for him, whose clock may be slower.
    CHECK(voter.is_held("leader", start + 14s + 199ms));
    CHECK_FALSE(voter.is_held("leader", start + 14s + 200ms));
    CHECK(voter.prepare(bid_of(1, 6), start + 14s + 200ms).is == answer::given);
    CHECK(voter.accept(bid_of(2, 5), start + 15s).is == answer::outbid);
}

TEST_CASE("what comes after its release changes nothing at a voter", "[actor][lease]") {
    lease_voter voter;
    CHECK_FALSE(voter.release(bid_of(1)));  // it knows nothing of it
    CHECK(voter.accept(bid_of(1, 3), start).is == answer::given);
    CHECK_FALSE(voter.release(bid_of(2, 9)));
    CHECK(voter.is_held("leader", start));
    CHECK(voter.release(bid_of(1, 3)));
    CHECK_FALSE(voter.is_held("leader", start));
    CHECK(voter.accept(bid_of(1, 3), start).is == answer::outbid);
    // A release that was overtaken by a later bid of the same.
    CHECK(voter.accept(bid_of(1, 12), start).is == answer::given);
    CHECK_FALSE(voter.release(bid_of(1, 11)));
    CHECK(voter.is_held("leader", start));
}

TEST_CASE("a voter forgets names, but no promise", "[actor][lease]") {
    lease_voter voter;
    CHECK(voter.prepare(bid_of(1, 40, "promised"), start).is == answer::given);
    CHECK(voter.accept(bid_of(1, 50, "held"), start).is == answer::given);
    for (int i = 0; i < 5000; ++i) voter.prepare(bid_of(1, 30, "n" + std::to_string(i)), start);
    CHECK(voter.size() <= 1001);
    CHECK(voter.prepare(bid_of(2, 60, "held"), start).is == answer::held);
    CHECK(voter.accept(bid_of(2, 40, "promised"), start).is == answer::outbid);
    CHECK(voter.prepare(bid_of(2, 41, "promised"), start).is == answer::given);
    for (std::size_t i = 0; i < covey::detail::process_limits::leases_max.get(); ++i) {
        if (voter.size() < covey::detail::process_limits::leases_max.get()) voter.accept(bid_of(1, 1000, "h" + std::to_string(i)), start);
    }
    CHECK_THROWS_AS(voter.prepare(bid_of(1, 1000, "one more"), start), error);
    CHECK(voter.prepare(bid_of(1, 1001, "one more"), start + 11s).is == answer::given);
}

TEST_CASE("a voter notices that others are named for the same lease", "[actor][lease]") {
    lease_voter voter;
    CHECK(voter.accept(bid_of(1, 1), start).is == answer::given);
    lease_bid other = bid_of(2, 2);
    other.among = 7;
    CHECK(voter.prepare(other, start).is == answer::other_voters);
    CHECK(voter.prepare(other, start + 11s).is == answer::given);
}

/// Three voters, and who asks them.
struct election {
    std::array<lease_voter, 3> voters;

    lease_vote vote(std::size_t voter, const lease_round& round, time_point now) {
        if (round.bid.is == purpose::prepare) return voters[voter].prepare(round.bid, now);
        if (round.bid.is == purpose::accept) return voters[voter].accept(round.bid, now);
        voters[voter].release(round.bid);
        return {answer::given, round.bid.number, {}, {}};
    }
    /// Asks these. True: that decides the round.
    bool ask(lease_holder& who, const std::vector<std::size_t>& some, time_point now, duration way = {}) {
        const lease_round round = who.begin(now);
        bool is_decided = false;
        for (const std::size_t each : some) is_decided = who.hear(each, round, vote(each, round, now + way), now + 2 * way) || is_decided;
        return is_decided;
    }
};

TEST_CASE("who has the votes of a majority has a lease, from when he asked for it", "[actor][lease]") {
    election e;
    lease_holder a(bid_of(1), 3);
    lease_holder b(bid_of(2), 3);
    CHECK_FALSE(e.ask(a, {0}, start));
    CHECK(e.ask(a, {0, 1}, start));
    CHECK(a.where() == stage::promised);
    CHECK_FALSE(a.is_held(start));
    CHECK(e.ask(a, {0, 2}, start, 1s));
    CHECK(a.where() == stage::held);
    CHECK(a.is_held(start + 9899ms));
    CHECK_FALSE(a.is_held(start + 9900ms));
    CHECK(e.ask(b, {0, 1, 2}, start + 5s));  // which is refused by two
    CHECK(b.where() == stage::asking);
    CHECK(b.refusal().is == answer::held);
    CHECK(b.refusal().holder == peer_id{101});

    // Renewed by different voters at different times: it counts since when two of them have last agreed.
    e.ask(a, {1}, start + 2s);
    CHECK(a.until() == start + 9900ms + 0s);
    e.ask(a, {0}, start + 4s);
    CHECK(a.until() == start + 2s + 9900ms);
    const lease_round late = a.begin(start + 6s);
    CHECK(a.hear(2, late, e.vote(2, late, start + 7s), start + 11s));
    CHECK(a.until() == start + 4s + 9900ms);
    // An answer that comes when it has run out does not bring it back.
    const lease_round too_late = a.begin(start + 13s);
    for (const std::size_t each : {0u, 1u, 2u}) CHECK_FALSE(a.hear(each, too_late, e.vote(each, too_late, start + 13s), start + 14s));
    CHECK_FALSE(a.is_held(start + 14s));

    // It is given back, and the next one has a higher token.
    CHECK(a.end());
    CHECK(e.ask(a, {0, 1, 2}, start + 14s));
    CHECK_FALSE(a.end());
    CHECK(e.ask(b, {0, 1, 2}, start + 14s));
    if (b.where() == stage::asking) CHECK(e.ask(b, {0, 1, 2}, start + 14s));
    CHECK(e.ask(b, {0, 1, 2}, start + 14s));
    CHECK(b.is_held(start + 14s));
    CHECK(b.token() > a.token());
}

TEST_CASE("a proposal that too few have accepted is taken back", "[actor][lease]") {
    election e;
    lease_holder a(bid_of(1), 3);
    lease_holder b(bid_of(2), 3);
    CHECK(e.ask(a, {0, 1, 2}, start));
    CHECK_FALSE(e.ask(a, {0}, start));
    CHECK(e.voters[0].is_held("leader", start));
    const lease_round back = a.begin(start + 1s);
    CHECK(back.bid.is == purpose::release);
    CHECK_FALSE(a.hear(0, back, e.vote(0, back, start + 1s), start + 1s));
    CHECK(a.where() == stage::asking);
    CHECK_FALSE(e.voters[0].is_held("leader", start + 1s));
    // What the others answer to it now is of no use to anybody.
    lease_round late = back;
    late.bid.is = purpose::accept;
    CHECK_FALSE(a.hear(1, late, {answer::given, late.bid.number, {}, {}}, start + 1s));
    CHECK_FALSE(a.hear(2, late, {answer::given, late.bid.number, {}, {}}, start + 1s));
    CHECK_FALSE(a.is_held(start + 1s));
    // b is outbid, and knows by then what to bid.
    CHECK(e.ask(b, {0, 1, 2}, start + 1s));
    CHECK(b.refusal().is == answer::outbid);
    CHECK(e.ask(b, {0, 1, 2}, start + 1s));
    CHECK(b.where() == stage::promised);
}

// ---- between peers

std::vector<peer_id> first_of(const group& peers, std::size_t n) {
    std::vector<peer_id> some;
    for (std::size_t i = 0; i < n; ++i) some.push_back(peers.id(i));
    return some;
}

TEST_CASE("a lease goes from one to the next as soon as it is given back", "[actor][lease][waits]") {
    lease outlives;
    group peers(4);
    const std::vector<peer_id> voters = first_of(peers, 3);
    lease first = peers[3].run(hold_lease("leader", voters));
    CHECK(first.is_held());
    CHECK(first.token() > 0);
    const outcome refused = outcome_of(peers[0], hold_lease("leader", voters, {.deadline = 3s}));  // the voters must answer in it
    CHECK(refused.code == errc::timed_out);
    CHECK(refused.peer == peers.id(3));
    CHECK(refused.text.find(to_string(peers.id(3)) + " holds it") != std::string::npos);
    // Another on the same peer is another one, and another name another lease.
    CHECK(outcome_of(peers[3], hold_lease("leader", voters, {.deadline = 100ms})).code == errc::timed_out);
    CHECK(peers[1].run(hold_lease("follower", voters)).is_held());

    lease second;
    std::thread waits([&] { second = peers[0].run(hold_lease("leader", voters)); });
    std::this_thread::sleep_for(100ms);
    peers[3].run(first.release());
    CHECK_FALSE(first.is_held());
    waits.join();
    CHECK(second.is_held());
    CHECK(second.token() > first.token());
    peers[3].run(first.lost());  // at once
    const std::uint64_t token = second.token();
    second = lease();
    outlives = peers[1].run(hold_lease("leader", voters, {.deadline = 3s}));
    CHECK(outlives.token() > token);
}

TEST_CASE("a lease is renewed, and ends with its holder", "[actor][lease][waits]") {
    group peers(4);
    const std::vector<peer_id> voters = first_of(peers, 3);
    const lease_options options{.length = 3s};
    const lease first = peers[3].run(hold_lease("leader", voters, options));
    CHECK(outcome_of(peers[3], timeout(first.lost(), 7s)).code == errc::timed_out);
    CHECK(first.is_held());
    peers[3].close();
    const lease second = peers[0].run(hold_lease("leader", voters, options));
    CHECK_FALSE(first.is_held());
    CHECK(second.is_held());
    CHECK(second.token() > first.token());
}

TEST_CASE("there is no lease without a majority of its voters", "[actor][lease][waits]") {
    group peers(4);
    const std::vector<peer_id> voters = first_of(peers, 3);
    const lease_options options{.deadline = 1500ms, .length = 1s};
    peers[0].close();
    const lease first = peers[3].run(hold_lease("leader", voters, {.length = 1s}));
    CHECK(first.is_held());
    peers[1].close();
    peers[3].run(first.lost());
    CHECK_FALSE(first.is_held());
    const outcome refused = outcome_of(peers[2], hold_lease("leader", voters, options));
    CHECK(refused.code == errc::timed_out);
    CHECK(refused.text.find("2 of its 3 voters") != std::string::npos);
}

TEST_CASE("what cannot be meant for a lease is refused", "[actor][lease]") {
    group peers(4);
    const auto refusal = [&](const std::string& name, const std::vector<peer_id>& voters, const lease_options& options = {}) {
        return outcome_of(peers[0], hold_lease(name, voters, options)).code;
    };
    const std::vector<peer_id> voters = first_of(peers, 3);
    CHECK(refusal("leader", {}) == errc::bad_argument);
    CHECK(refusal("leader", first_of(peers, 2)) == errc::bad_argument);
    CHECK(refusal("leader", {peers.id(0), peers.id(1), peers.id(0)}) == errc::bad_argument);
    CHECK(refusal("", voters) == errc::bad_argument);
    CHECK(refusal("leader", voters, {.length = 1ms}) == errc::bad_argument);
    const lease held = peers[3].run(hold_lease("leader", voters));
    CHECK(refusal("leader", {peers.id(1), peers.id(2), peers.id(3)}) == errc::bad_argument);
    CHECK(held.is_held());
    const lease none;
    CHECK_FALSE(none.is_held());
}

}  // namespace covey_test_lease
