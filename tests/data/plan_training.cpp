// Datasets as the input of covey::train.
#include <data/support.hpp>

#include <covey/train/shard_cursor.hpp>

namespace covey_test_data_training {

using namespace covey_test_data;
using cursor = covey::train::shard_cursor<data::shard<std::int64_t>>;

TEST_CASE("uneven shards give the same global batches to teams of 4, 3 and 5, and each row once per pass", "[data]") {
    group peers(2);
    auto shards = peers[0].run(data::range(1000).split(6, false, small_blocks));
    shards.push_back(shards.back().skip(160));  // six rows, which also stay in the shard before it
    numbers expected = first_numbers(1000);
    expected.insert(expected.end(), {994, 995, 996, 997, 998, 999});

    cursor alone(shards, 10);
    covey::train::position at = alone.where();
    std::vector<numbers> passes(2);
    for (const std::size_t ranks : {4U, 3U, 5U, 9U}) {
        std::vector<cursor> team;
        team.reserve(ranks);
        for (std::size_t rank = 0; rank < ranks; ++rank) team.emplace_back(shards, 10).seek(at);
        for (int step = 0; step < 9 && at.pass < 2; ++step) {
            std::vector<numbers> parts;
            double weights = 0;
            for (std::size_t rank = 0; rank < ranks; ++rank) {
                const cursor::batch mine = peers[0].run(team[rank].next(rank, ranks));
                parts.insert(parts.end(), mine.parts.begin(), mine.parts.end());
                weights += mine.weight();
            }
            REQUIRE(parts == peers[0].run(alone.next(0, 1)).parts);
            REQUIRE(weights == Approx(1));
            for (const numbers& part : parts) passes[at.pass].insert(passes[at.pass].end(), part.begin(), part.end());
            at = team[0].where();
        }
    }
    for (const numbers& pass : passes) CHECK((sorted(pass) == sorted(expected)));
    shards.pop_back();
    CHECK_THROWS_WITH(cursor(shards, 10).seek(at), Catch::Contains("another size"));
}

}  // namespace covey_test_data_training
