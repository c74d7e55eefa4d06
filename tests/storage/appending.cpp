#include <storage/support.hpp>
#include <support/bin_dir.hpp>

#include <covey/core/random.hpp>

#include <algorithm>
#include <filesystem>

namespace covey_test::storage::appending {
namespace {

using Catch::Contains;
using covey::storage::appender;
using covey::storage::corrupt;

struct fixture {
    void append(std::string_view value) { sync_wait(log.value().append(as_bytes_view(value))); }
    /// Returns the value of a file with these bytes.
    std::string decoded(const std::string& stored) const {
        folder.write("copy", stored);
        return get(blobs, "copy");
    }
    std::string salvaged() const { return std::string(covey::as_text(sync_wait(blobs.salvage("copy")).value())); }
    std::string stored() const { return read_file(folder.file("run/log")); }

    temporary_directory folder;
    store blobs = store::open(folder.path());
    std::optional<appender> log = sync_wait(blobs.sub("run").create_appendable("log"));
};

}  // namespace

TEST_CASE_METHOD(fixture, "an appendable blob grows, and has one writer", "[storage]") {
    CHECK(get(blobs, "run/log").empty());
    append("one ");
    append("");
    append("two");
    CHECK(get(blobs, "run/log") == "one two");
    CHECK(list(blobs) == keys{"run/log"});
    CHECK_FALSE(sync_wait(blobs.create_appendable("run/log")));

    CHECK(sync_wait(log.value().append_before({}, "fence")));
    put(blobs, "run/fence", "");
    CHECK_FALSE(sync_wait(log.value().append_before({}, "fence")));
    sync_wait(blobs.remove("run/fence"));

    SECTION("replaced") {
        put(blobs, "run/log", "other");
        CHECK_THROWS_WITH(append("three"), Contains("another writer has changed it"));
        CHECK(get(blobs, "run/log") == "other");
    }
    SECTION("removed") {
        sync_wait(blobs.remove("run/log"));
        CHECK_THROWS_WITH(append("three"), Contains("run/log: No such file"));
        CHECK(list(blobs).empty());
    }
    CHECK_THROWS_WITH(append("four"), Contains("an earlier append has failed"));
}

TEST_CASE_METHOD(fixture, "version 1 of the format of appendable blobs is frozen", "[storage]") {
    const std::string sample = read_file(in_bin_dir("../corpus/samples/appended-v1"));
    const std::string zeros(1000, '\0');
    append("a frozen blob");
    append(zeros);
    CHECK(decoded(sample) == "a frozen blob" + zeros);
    CHECK(stored() == sample);
    CHECK_THROWS_AS(decoded(stored().replace(8, 8, "\x02\0\0\0\xfd\xff\xff\xff", 8)), covey::storage::unsupported_version);
}

TEST_CASE_METHOD(fixture, "an interrupted append may hold records, but cannot span several", "[storage]") {
    append("first");
    const std::string inner = stored();
    append(inner + inner);
    CHECK(decoded(stored().substr(0, stored().size() - 1)) == "first");
    for (int i = 0; i < 10; ++i) append(std::string(300, 'x'));
    std::string zeroed = stored();
    std::fill(zeroed.begin() + 512, zeroed.end(), '\0');
    CHECK_THROWS_WITH(decoded(zeroed), Contains("bytes are damaged"));
    CHECK(salvaged() == "first" + inner + inner);
    const std::string whole = stored();
    for (std::size_t from = inner.size(); from + 1024 < whole.size(); from += 7) {
        CHECK_THROWS_AS(decoded(whole.substr(0, from) + std::string(whole.size() - from, '\0')), corrupt);
    }
}

TEST_CASE("an interrupted append is left out, and any flipped bit is reported", "[storage]") {
    for (std::uint64_t seed = 1; seed <= 20; ++seed) {
        CAPTURE(seed);
        covey::random_source dice(seed);
        fixture f;
        std::string before, last;
        std::size_t last_begin = 0;
        for (int i = 0; i < 3; ++i) {
            before += last;
            last.assign(1 + dice.below(dice.chance(0.5) ? 30 : 2000), '\0');
            for (std::size_t count = 1 + dice.below(4); count > 0; --count) last[dice.below(last.size())] = 'x';
            last_begin = f.stored().size();
            f.append(last);
        }
        const std::string whole = f.stored();
        REQUIRE(f.decoded(whole) == before + last);
        for (int round = 0; round < 100; ++round) {
            // A power loss ends the file anywhere in the last record, and leaves any of its sectors unwritten.
            std::string torn = whole.substr(0, dice.chance(0.5) ? whole.size() : last_begin + dice.below(whole.size() - last_begin));
            const bool has_durable_header = whole.size() - last_begin > 512 && torn.size() > last_begin + 48;
            for (std::size_t at = last_begin + (has_durable_header ? 48 : 0); at < torn.size(); at += 512 - at % 512) {
                if (dice.chance(0.3)) std::fill_n(&torn[at], std::min(512 - at % 512, torn.size() - at), '\0');
            }
            REQUIRE(f.decoded(torn) == (torn == whole ? before + last : before));

            std::string flipped = whole;
            const std::size_t at = dice.chance(0.5) ? last_begin + dice.below(48) : dice.below(whole.size());
            CAPTURE(at);
            flipped[at] = static_cast<char>(flipped[at] ^ (1 << dice.below(8)));
            REQUIRE_THROWS_AS(f.decoded(flipped), corrupt);
            if (at >= last_begin) {
                REQUIRE(f.salvaged() == before);
            } else {
                REQUIRE_THROWS_AS(f.salvaged(), corrupt);
            }
        }
    }
}

}  // namespace covey_test::storage::appending
