// The sample was written by the first release with this format. Never regenerate it.
#include <cluster/process.hpp>
#include <peerd/records/record_database.hpp>

#include <catch2/catch.hpp>

namespace covey_test_record_formats {

using Catch::Contains;

TEST_CASE("a state file of format 1 opens with its identity and records") {
    const covey_test::temporary_directory files;
    std::string bytes = covey_test::read_file(COVEY_TESTS_DIR "/peerd/records/samples/state-1.db");
    const std::string path = files.write("state.db", bytes);
    peerd::record_database database(path, 1);
    CHECK(database.boot() == 2);
    CHECK(database.load_header().voters == std::vector<peerd::daemon_id>{database.id()});
    CHECK(database.load_records().contains("ended/sample"));

    CHECK_THROWS_WITH(peerd::record_database(path, 1), Contains("another daemon uses it"));
    bytes[63] = 2;  // SQLite's user_version
    CHECK_THROWS_WITH(peerd::record_database(files.write("newer.db", bytes), 1), Contains("newer peerd"));
    CHECK_THROWS_WITH(peerd::record_database(files.write("other.db", std::string(4096, 'x')), 1), Contains("not a database"));
}

}  // namespace covey_test_record_formats
