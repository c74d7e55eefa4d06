// An S3 server for Arrow's client. The environment variable COVEY_TEST_WEED names SeaweedFS's program.
#pragma once

#include <covey/data/detail/arrow.hpp>
#include <covey/data/detail/output.hpp>
#include <support/seaweedfs.hpp>

#include <arrow/util/config.h>

namespace covey_test {

/// Starts a server with one bucket. That is slow, so use one server for many checks.
class s3_server : public seaweedfs {
public:
    static constexpr const char* access_key = s3_environment::access_key;
    static constexpr const char* secret_key = s3_environment::secret_key;

    /// Returns why no server can be started, or an empty string.
    static std::string unavailable() {
#ifdef ARROW_S3
        return program().empty() ? "COVEY_TEST_WEED does not name the program `weed` of SeaweedFS" : "";
#else
        return "Arrow was built without S3";
#endif
    }

    s3_server() : seaweedfs(program()) {
        wait_until_writable(
            [] { covey::data::detail::open_writer({}, uri("_ready"), arrow::schema({arrow::field("a", arrow::int8())}), 0)->finish(); });
    }

    /// Returns the URI of a key in the bucket.
    static std::string uri(const std::string& key) { return "s3://test-bucket/" + key; }

private:
    static std::string program() {
        const char* weed = std::getenv("COVEY_TEST_WEED");
        return weed == nullptr ? "" : weed;
    }
};

}  // namespace covey_test
