#include <fuzz/targets/blob.hpp>
#include <storage/support.hpp>
#include <support/bin_dir.hpp>

#include <filesystem>

namespace covey_test::storage::format {

using Catch::Contains;
using covey::storage::corrupt;

std::string sample() { return read_file(in_bin_dir("../corpus/samples/blob-v1")); }

TEST_CASE("version 1 of the blob format is frozen", "[storage]") {
    const temporary_directory folder;
    const store blobs = store::open(folder.path());
    const std::string value("a frozen blob\0of version 1\n", 27);
    folder.write("old", sample());
    CHECK(get(blobs, "old") == value);
    put(blobs, "new", value);
    CHECK(read_file(folder.file("new")) == sample());
}

TEST_CASE("every truncation and bit flip is reported as corruption", "[storage]") {
    const temporary_directory folder;
    const store blobs = store::open(folder.path());
    const auto check_corrupt = [&](const std::string& stored) {
        folder.write("run/key", stored);
        CHECK_THROWS_MATCHES(get(blobs, "run/key"), corrupt,
                             Catch::Predicate<corrupt>([](const corrupt& failure) { return has(failure.what(), "run/key is corrupt"); }));
    };
    const std::string intact = sample();
    for (std::size_t size = 0; size < intact.size(); ++size) check_corrupt(intact.substr(0, size));
    for (std::size_t bit = 0; bit < intact.size() * 8; ++bit) {
        std::string flipped = intact;
        flipped[bit / 8] = static_cast<char>(flipped[bit / 8] ^ (1 << bit % 8));
        check_corrupt(flipped);
    }
    check_corrupt(intact + '\0');
    check_corrupt(std::string(intact.size(), '\0'));
    check_corrupt("a text file that is longer than the header of a blob");
}

TEST_CASE("a newer blob format is not mistaken for corruption", "[storage]") {
    const temporary_directory folder;
    folder.write("key", sample().replace(8, 8, "\x02\0\0\0\xfd\xff\xff\xff", 8));
    CHECK_THROWS_AS(get(store::open(folder.path()), "key"), covey::storage::unsupported_version);
    CHECK_THROWS_WITH(get(store::open(folder.path()), "key"), Contains("key has format version 2") && Contains("upgrade"));
}

TEST_CASE("the blob fuzz corpus", "[storage][fuzz]") {
    for (const auto& entry : std::filesystem::directory_iterator(in_bin_dir("../corpus/blob"))) {
        CHECK_NOTHROW(covey_fuzz::blob(as_bytes_view(read_file(entry.path()))));
    }
}

}  // namespace covey_test::storage::format
