// Cursors give the same global batches to teams of any size.
#include <train/support.hpp>

#include <covey/core/random.hpp>

#include <algorithm>
#include <numeric>
#include <set>

namespace covey_test_train_cursor {

using namespace covey_test_train;
using Catch::Contains;
using indices = std::vector<std::int64_t>;

/// Takes one step with a new cursor on each rank, as after a restart.
indices global_batch(const train::cursor_options& options, train::position& at, std::size_t ranks) {
    indices all;
    const train::position before = at;
    double weights = 0;
    for (std::size_t rank = 0; rank < ranks; ++rank) {
        train::cursor cursor(options);
        cursor.seek(before);
        const train::batch mine = cursor.next(rank, ranks);
        all.insert(all.end(), mine.indices.begin(), mine.indices.end());
        weights += mine.weight();
        at = cursor.where();
    }
    REQUIRE(weights == Approx(1));
    return all;
}

TEST_CASE("a cursor visits each sample once per pass, in the same batches on any number of ranks", "[train]") {
    const std::uint64_t seed = GENERATE(range(0U, 30U));
    CAPTURE(seed);
    covey::random_source random(seed);
    const train::cursor_options options{.samples = 1 + random.below(300), .batch = 1 + random.below(40), .seed = seed};
    train::cursor alone(options);
    train::position at = alone.where();
    for (std::uint64_t pass = 0; pass < 2; ++pass) {
        indices seen, expected(options.samples);
        while (at.pass == pass) {
            const indices batch = global_batch(options, at, 1 + random.below(7));
            REQUIRE(batch == alone.next(0, 1).indices);
            seen.insert(seen.end(), batch.begin(), batch.end());
        }
        std::sort(seen.begin(), seen.end());
        std::iota(expected.begin(), expected.end(), 0);
        CHECK(seen == expected);
    }
}

TEST_CASE("the order of a cursor differs by pass and seed, and never changes between releases", "[train]") {
    train::cursor cursor({.samples = 10, .batch = 10, .seed = 1});
    CHECK(cursor.next(0, 1).indices == indices{4, 9, 7, 3, 0, 8, 1, 2, 5, 6});
    CHECK(cursor.next(0, 1).indices == indices{8, 7, 1, 6, 3, 4, 0, 2, 5, 9});
    CHECK(train::cursor({.samples = 10, .batch = 10, .seed = 2}).next(0, 1).indices == indices{3, 8, 1, 5, 7, 0, 9, 4, 2, 6});
    CHECK(train::cursor({.samples = 5, .batch = 3, .shuffle = false}).next(0, 1).indices == indices{0, 1, 2});
    const indices huge = train::cursor({.samples = std::uint64_t{1} << 62, .batch = 100}).next(0, 1).indices;
    CHECK(std::set<std::int64_t>(huge.begin(), huge.end()).size() == 100);
}

TEST_CASE("drop_last skips exactly the short batches, also after a change of the batch size", "[train]") {
    for (std::uint64_t size = 1; size <= 12; ++size) {
        CAPTURE(size);
        train::cursor all({.samples = 12, .batch = size}), full({.samples = 12, .batch = size, .drop_last = true});
        while (all.where().pass < 3) {
            const indices batch = all.next(0, 1).indices;
            if (batch.size() == size) REQUIRE(full.next(0, 1).indices == batch);
        }
        CHECK((full.where().pass == 3 && full.where().offset == 0 && full.where().step == 3 * (12 / size)));
    }
    train::cursor small({.samples = 12, .batch = 5}), large({.samples = 12, .batch = 8, .drop_last = true});
    small.next(0, 1);
    large.seek(small.where());
    CHECK((large.where().pass == 1 && large.next(0, 1).total == 8));
    CHECK_THROWS_WITH(train::cursor({.samples = 3, .batch = 4, .drop_last = true}), Contains("`drop_last`"));
}

TEST_CASE("a cursor refuses invalid options and a position in other data", "[train]") {
    CHECK_THROWS_WITH(train::cursor({.batch = 1}), Contains("`samples`"));
    CHECK_THROWS_WITH(train::cursor({.samples = 1}), Contains("`batch`"));
    train::cursor cursor({.samples = 10, .batch = 3});
    CHECK_THROWS_WITH(cursor.next(2, 2), Contains("rank"));
    CHECK_THROWS_WITH(train::cursor({.samples = 11, .batch = 3}).seek(cursor.where()), Contains("another size"));
    CHECK_THROWS_WITH(train::cursor({.samples = 10, .batch = 3, .seed = 1}).seek(cursor.where()), Contains("another size"));
    CHECK_NOTHROW(train::cursor({.samples = 10, .batch = 4}).seek(cursor.where()));
}

}  // namespace covey_test_train_cursor
