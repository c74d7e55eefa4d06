// The policies of sharded commits: which rank restores a shard, and when a commit counts.
#include <covey/place/detail/commit_ledger.hpp>
#include <covey/place/detail/shard_assignment.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <numeric>
#include <random>
#include <string>
#include <vector>

namespace covey_test_shard_policies {

using namespace covey::detail;
using Catch::Contains;
using ranks = std::vector<std::uint32_t>;

std::size_t count_moves(const std::vector<shard_holders>& shards, const ranks& owners) {
    std::size_t moves = 0;
    for (std::size_t i = 0; i < shards.size(); ++i) {
        if (owners[i] != shards[i].committer && std::ranges::count(shards[i].copies, owners[i]) == 0) ++moves;
    }
    return moves;
}

bool is_balanced(const ranks& owners, std::uint32_t size) {
    std::vector<std::size_t> loads(size);
    for (const std::uint32_t rank : owners) ++loads.at(rank);
    return std::ranges::max(loads) - std::ranges::min(loads) <= 1;
}

/// Tries every assignment.
std::size_t fewest_moves(const std::vector<shard_holders>& shards, std::uint32_t size) {
    std::size_t best = shards.size();
    for (ranks owners(shards.size());;) {
        if (is_balanced(owners, size)) best = std::min(best, count_moves(shards, owners));
        std::size_t digit = 0;
        while (digit < owners.size() && ++owners[digit] == size) owners[digit++] = 0;
        if (digit == owners.size()) return best;
    }
}

TEST_CASE("shards are balanced with as few moves as a search of all assignments finds", "[place][team][shards]") {
    for (unsigned seed = 0; seed < 400; ++seed) {
        std::mt19937 random(seed);
        const auto below = [&random](std::uint32_t n) { return static_cast<std::uint32_t>(random() % n); };
        const std::uint32_t size = 1 + below(4), busy = 1 + below(size);
        std::vector<shard_holders> shards(below(size == 4 ? 7 : 9));
        for (shard_holders& each : shards) {
            if (below(4) != 0) each.committer = below(busy);
            for (std::uint32_t copies = below(3); copies != 0; --copies) each.copies.push_back(below(size));
        }
        const ranks owners = assign_shards(shards, size);
        CAPTURE(seed);
        REQUIRE(is_balanced(owners, size));
        REQUIRE(count_moves(shards, owners) == fewest_moves(shards, size));
    }
}

TEST_CASE("shards stay with their committers, and a new rank takes only its share", "[place][team][shards]") {
    constexpr std::uint32_t size = 7, count = 10'003;
    std::vector<shard_holders> shards;
    ranks before;
    for (std::uint32_t i = 0; i < count; ++i) {
        before.push_back(i * size / count);
        shards.push_back({before.back(), {(before.back() + 1 + i % (size - 1)) % size}});
    }
    CHECK(assign_shards(shards, size) == before);

    const ranks joined = assign_shards(shards, size + 1);
    CHECK(is_balanced(joined, size + 1));
    CHECK(count_moves(shards, joined) == count / (size + 1));
    CHECK(std::ranges::equal(joined, before, [](auto now, auto then) { return now == then || now == size; }));

    for (shard_holders& each : shards) {
        if (each.committer == size - 1) each.committer = no_rank;
        std::erase(each.copies, size - 1);
    }
    const ranks survived = assign_shards(shards, size - 1);
    CHECK(is_balanced(survived, size - 1));
    CHECK(count_moves(shards, survived) == 0);
}

/// Each key has a part of its own.
team_commit contribution(std::uint64_t number, const std::string& keys, std::uint64_t schema = 1) {
    team_commit made{.team = 1, .epoch = 1, .number = number, .what = {}, .shards = {schema, {}, {}}};
    for (const char key : keys) {
        made.shards.entries.push_back({std::string(1, key), made.shards.parts.size(), 0, 1});
        made.shards.parts.emplace_back();
    }
    return made;
}

TEST_CASE("a commit of shards counts with its last rank, in any order and with repeats", "[place][team][shards]") {
    const std::vector<std::string> keys{"ab", "", "c", "def"};
    commit_ledger ledger(4);
    ranks order{0, 1, 2, 3};
    std::uint64_t number = 0;
    do {
        ++number;
        std::optional<team_commit> complete;
        for (const std::uint32_t rank : order) {
            REQUIRE_FALSE(complete);
            REQUIRE(ledger.last() == number - 1);
            REQUIRE_FALSE(ledger.add(rank, contribution(number - 1, keys[rank])));
            complete = ledger.add(rank, contribution(number, keys[rank]));
            REQUIRE_FALSE(ledger.add(rank, contribution(number, keys[rank])));
        }
        const shard_set all = complete.value_or(team_commit()).shards;
        REQUIRE((all.entries.size() == 6 && all.parts.size() == 6));
        for (std::size_t i = 0; i < 6; ++i) CHECK((all.entries[i].key[0] == "abcdef"[i] && all.entries[i].part == i));
    } while (std::ranges::next_permutation(order).found);
    CHECK_NOTHROW(ledger.note_return(2));
}

TEST_CASE("ranks that disagree about a commit of shards are refused", "[place][team][shards]") {
    commit_ledger ledger(2);
    ledger.add(0, contribution(1, "ab"));
    SECTION("a key") {
        CHECK_THROWS_WITH(ledger.add(1, contribution(1, "b")), Contains("shard 0 of rank 1 has the same key as shard 1 of rank 0"));
    }
    SECTION("a key of one rank") { CHECK_THROWS_WITH(ledger.add(1, contribution(1, "cc")), Contains("the same key")); }
    SECTION("the types") { CHECK_THROWS_WITH(ledger.add(1, contribution(1, "c", 2)), Contains("differ in their types")); }
    SECTION("the number") { CHECK_THROWS_WITH(ledger.add(1, contribution(2, "c")), Contains("the same commits")); }
    SECTION("a rank returns first") {
        ledger = commit_ledger(2);
        ledger.note_return(1);
        CHECK_THROWS_WITH(ledger.add(0, contribution(1, "a")), Contains("rank 1 has returned"));
    }
    SECTION("a rank returns later") { CHECK_THROWS_WITH(ledger.note_return(1), Contains("rank 1 has returned")); }
    CHECK(ledger.last() == 0);
}

}  // namespace covey_test_shard_policies
