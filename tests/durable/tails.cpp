// Journals on a local disk, whose small commits are appended to a tail.
#include <cluster/process.hpp>

#include <covey/core/random.hpp>
#include <covey/durable/detail/journal.hpp>
#include <covey/durable/error.hpp>
#include <covey/sched/default_pool.hpp>

#include <catch2/catch.hpp>

#include <cstdlib>
#include <filesystem>
#include <map>

namespace covey_test_durable::tails {
namespace {

namespace fs = std::filesystem;
namespace storage = covey::storage;
using Catch::Contains;
using covey::sync_wait;
using namespace covey::durable::detail;
using contents = std::map<std::string, std::string>;

contents contents_of(const table& from) {
    contents all;
    for (const table::entry* at = from.first(""); at != nullptr; at = from.first("", at->first)) all.insert(*at);
    return all;
}

struct fixture {
    std::shared_ptr<journal> open(bool discards = false, std::uint64_t compact_bytes = 1 << 20) const {
        return sync_wait(journal::open(io_of(store), {.compact_bytes = compact_bytes, .discard_damaged_tail = discards}));
    }
    void put(journal& log, const std::string& key, const std::string& value) {
        sync_wait(log.commit(log.access([&](table& to) { to.put(key, value); })));
        model[key] = value;
    }
    std::shared_ptr<journal> write(int commits) {
        std::shared_ptr<journal> log = open();
        for (int i = 0; i < commits; ++i) put(*log, "key " + std::to_string(i), "value " + std::to_string(i));
        return log;
    }
    contents read() const { return contents_of(sync_wait(read_journal(io_of(store)))); }
    std::vector<std::string> stored(const char* prefix) const { return sync_wait(store.list(prefix)); }
    void flip_byte(const std::string& key, std::size_t from_end) const {
        std::string bytes = covey_test::read_file(folder.file(key));
        bytes[bytes.size() - from_end] ^= 1;
        folder.write(key, bytes);
    }

    covey_test::temporary_directory folder;
    storage::store store = storage::store::open(folder.path());
    contents model;
};

}  // namespace

TEST_CASE_METHOD(fixture, "small commits share a file, and a replaced writer adds nothing to them") {
    const std::shared_ptr<journal> old = write(100);
    CHECK(stored("").size() == 6);
    CHECK(read() == model);
    const std::shared_ptr<journal> next = open();
    CHECK_THROWS_AS(put(*old, "late", "value"), covey::durable::fenced);
    CHECK(read() == model);
    open();
    CHECK(read() == model);
}

TEST_CASE("commits of any size agree with a map, across tails, compactions and writers") {
    for (std::uint64_t seed = 1; seed <= 4; ++seed) {
        CAPTURE(seed);
        covey::random_source dice(seed);
        fixture f;
        std::shared_ptr<journal> log = f.open();
        for (int i = 0; i < 300; ++i) {
            const std::size_t size = dice.below(dice.chance(0.03) ? 400'000 : dice.chance(0.5) ? 30'000 : 100);
            f.put(*log, std::to_string(dice.below(20)), std::to_string(i) + std::string(size, 'x'));
            if (dice.chance(0.05)) REQUIRE(f.read() == f.model);
            if (dice.chance(0.02)) log = f.open(false, dice.below(1 << 20));
        }
        CHECK(f.read() == f.model);
        CHECK(f.stored("snapshot-").size() == 1);
        CHECK(f.stored("tail-").size() <= 8);
    }
}

TEST_CASE_METHOD(fixture, "a writer whose tail fails goes on with batches") {
    const std::shared_ptr<journal> log = write(10);
    fs::remove(folder.file(stored("tail-").at(0)));
    put(*log, "after", "the failure");
    put(*log, "and", "again");
    CHECK(read() == model);
}

TEST_CASE_METHOD(fixture, "damage to a tail is reported, and discarded only on request") {
    write(10);
    const std::string tail = stored("tail-").at(0);
    SECTION("in the last commit") {
        flip_byte(tail, 1);
        CHECK_THROWS_WITH(open(), Contains(tail) && Contains("discard_damaged_tail"));
        open(true);
        model.erase("key 9");
        CHECK(read() == model);
    }
    SECTION("in an earlier commit") {
        flip_byte(tail, 100);
        CHECK_THROWS_WITH(open(true), Contains(tail + " is corrupt"));
        flip_byte(tail, 100);
        open();
        CHECK(read() == model);
    }
    SECTION("its batch") {
        const std::string batch = stored("log-").back();
        fs::remove(folder.file(batch));
        CHECK_THROWS_WITH(open(true), Contains(batch + " is missing"));
    }
    SECTION("the whole file") {
        fs::remove(folder.file(tail));
        CHECK_THROWS_WITH(open(true), Contains(tail + " is missing"));
    }
}

TEST_CASE_METHOD(fixture, "write a sample with a tail to COVEY_DURABLE_SAMPLE", "[.]") {
    const char* const to = std::getenv("COVEY_DURABLE_SAMPLE");  // NOLINT(concurrency-mt-unsafe)
    REQUIRE(to != nullptr);
    store = storage::store::open(to);
    write(10);
}

TEST_CASE_METHOD(fixture, "the frozen sample with a tail opens") {
    const char* const tests = std::getenv("COVEY_TEST_DURABLE_DIR");  // NOLINT(concurrency-mt-unsafe)
    REQUIRE(tests != nullptr);
    fs::copy(fs::path(tests) / "samples/tail", folder.path());
    REQUIRE(stored("tail-").size() == 1);
    for (int i = 0; i < 10; ++i) model["key " + std::to_string(i)] = "value " + std::to_string(i);
    CHECK(read() == model);
    open();
    CHECK(read() == model);
}

}  // namespace covey_test_durable::tails
