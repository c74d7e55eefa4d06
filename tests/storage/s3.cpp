#include <covey/storage/s3_session.hpp>
#include <covey/wire/codec.hpp>
#include <storage/mock_s3.hpp>
#include <support/seaweedfs.hpp>
#include <support/skip.hpp>

#include <sys/mman.h>

namespace covey_test::storage::s3 {

using Catch::Contains;
using Catch::StartsWith;
using script = std::vector<mock_reply>;

store bucket() { return store::open("s3://bucket/run/"); }

/// Two servers may get the same port.
store unprobed_bucket() {
    static int count = 0;
    return store::open("s3://bucket/new-" + std::to_string(++count));
}

mock_reply failure(int status, const std::string& code, const std::string& message = "") {
    return {status, "<Error><Code>" + code + "</Code><Message>" + message + "</Message></Error>"};
}

mock_reply page(const std::string& key, const std::string& token) {
    return {200, "<ListBucketResult><Contents><Key>run/" + key + "</Key></Contents><IsTruncated>" + (token.empty() ? "false" : "true") +
                     "</IsTruncated><NextContinuationToken>" + token + "</NextContinuationToken></ListBucketResult>"};
}

/// The continuation token has characters that need encoding.
void check_several_pages(const store& blobs) {
    keys expected;
    expected.reserve(1010);
    for (int i = 1000; i < 2010; ++i) put(blobs, expected.emplace_back("a+b =" + std::to_string(i)), "");
    CHECK((list(blobs) == expected));
}

TEST_CASE("SeaweedFS meets the contract", "[storage][s3][timeout=400]") {
    const char* const weed = std::getenv("COVEY_TEST_WEED");
    if (weed == nullptr || *weed == '\0') return skip("COVEY_TEST_WEED does not name the program `weed` of SeaweedFS");
    const seaweedfs server(weed);
    server.wait_until_writable([] {
        s3_environment impatient;
        impatient.set("AWS_MAX_ATTEMPTS", "1");
        put(store::open("s3://test-bucket"), "ready", "yes");
    });
    const bool long_form = std::getenv("COVEY_TEST_LONG") != nullptr;
    check_contract("s3://test-bucket/some prefix", long_form ? 15 : 3);  // a race takes seconds on this server
    if (long_form) check_several_pages(store::open("s3://test-bucket/many"));

    CHECK_THROWS_WITH(get(store::open("s3://no-such-bucket"), "a"), Contains("NoSuchBucket"));
    s3_environment wrong;
    wrong.set("AWS_SECRET_ACCESS_KEY", "another-secret");
    CHECK_THROWS_WITH(get(store::open("s3://test-bucket"), "ready"), Contains("SignatureDoesNotMatch"));
}

TEST_CASE("temporary S3 failures are retried with the whole body", "[storage][s3]") {
    mock_s3 server(script{failure(503, "SlowDown"), {mock_reply::drop}, failure(400, "RequestTimeout"), {200}});
    put(bucket(), "a b", "value");
    REQUIRE(server.requests().size() == 4);
    for (const std::string& request : server.requests()) {
        CHECK_THAT(request, StartsWith("PUT /bucket/run/a%20b ") && Contains("\r\n\r\nCOVEYBLB") && Catch::EndsWith("value"));
        CHECK_THAT(request, Contains("content-md5: "));
    }
}

TEST_CASE("S3 retries are bounded", "[storage][s3][waits]") {
    const mock_reply reply = GENERATE(failure(500, "InternalError"), mock_reply{200, "partial", "", 10}, mock_reply{mock_reply::stall});
    mock_s3 server(script{reply});
    server.variables.set("AWS_MAX_ATTEMPTS", "2");
    if (reply.status == mock_reply::stall) server.variables.set("COVEY_S3_TIMEOUT_SECONDS", "1");
    CHECK_THROWS_WITH(get(bucket(), "a"), StartsWith("cannot read s3://bucket/run/a (attempts: 2): "));
    CHECK(server.requests().size() <= 2);
}

TEST_CASE("create recognizes its own object after a lost response", "[storage][s3]") {
    const bool own = GENERATE(true, false);
    const std::string writer = own ? "X-Amz-Meta-Covey-Writer: $writer\r\n" : "x-amz-meta-covey-writer: another\r\n";
    const mock_reply taken = failure(412, "PreconditionFailed");
    mock_s3 server(script{{200}, taken, {204}, {mock_reply::drop}, failure(409, "ConditionalRequestConflict"), taken, {200, "", writer}});
    CHECK(create(unprobed_bucket(), "a", "value") == own);
    REQUIRE(server.requests().size() == 7);
    CHECK_THAT(server.requests()[5], Contains("If-None-Match: *"));
}

TEST_CASE("a server without conditional writes is refused before a key is written", "[storage][s3]") {
    mock_s3 server(script{GENERATE(mock_reply{200}, failure(501, "NotImplemented"))});
    const store blobs = unprobed_bucket();
    for (int i = 0; i < 2; ++i) CHECK_THROWS_WITH(create(blobs, "a", "value"), Contains("does not honour \"If-None-Match"));
    for (const std::string& request : server.requests()) CHECK_THAT(request, Contains("/.covey-tmp-"));
    CHECK_THAT(server.requests().back(), StartsWith("DELETE "));
}

TEST_CASE("a location is probed once", "[storage][s3]") {
    mock_s3 server(script{{200}, failure(412, "PreconditionFailed"), {200}});
    const std::string location = unprobed_bucket().location();
    for (const char* const key : {"a", "b"}) CHECK(create(store::open(location), key, "value"));
    CHECK(server.requests().size() == 5);
}

TEST_CASE("a key is absent only from a bucket that exists", "[storage][s3]") {
    for (const mock_reply& reply : {failure(404, "NoSuchBucket"), mock_reply{404, "not an S3 server"}}) {
        const mock_s3 server(script{{404}, reply});
        CHECK_THROWS_WITH(sync_wait(bucket().exists("a")), StartsWith("cannot look for s3://bucket/run/a: HTTP 404"));
    }
    mock_s3 server(script{{404}, failure(404, "NoSuchKey"), {404}});
    const store blobs = bucket();
    for (const char* const key : {"a", "b"}) CHECK_FALSE(sync_wait(blobs.exists(key)));
    CHECK(server.requests().size() == 3);
}

TEST_CASE("S3 listings follow continuation tokens", "[storage][s3]") {
    mock_s3 server(script{page("x&amp;y", "t/1+="), page("folder/", "t2"), page("a", "")});
    CHECK(list(bucket()) == keys{"a", "x&y"});
    CHECK_THAT(server.requests().at(1),
               StartsWith("GET /bucket/?continuation-token=t%2F1%2B%3D&encoding-type=url&list-type=2&prefix=run%2F "));
}

TEST_CASE("keys in a listing are decoded only if the server encoded them", "[storage][s3]") {
    mock_reply encoded = page("a+b%2B%25", "t");
    encoded.body.insert(encoded.body.find("<Contents>"), "<EncodingType>url</EncodingType>");
    const mock_s3 server(script{encoded, page("c+%25", "")});
    CHECK(list(bucket()) == keys{"a b+%", "c+%25"});
}

TEST_CASE("an invalid S3 listing is an error", "[storage][s3]") {
    const std::string whole = page("a", "").body;
    for (const std::string& body : {page("a", "same").body, std::string(), std::string("<html>Welcome</html>"),
                                    whole.substr(0, whole.size() - 3), "<!DOCTYPE a [<!ENTITY b \"c\">]>" + whole}) {
        const mock_s3 server(script{{200, body}});
        CHECK_THROWS_WITH(list(bucket()), Contains("invalid listing"));
    }
}

TEST_CASE("permanent S3 failures are explained and not retried", "[storage][s3]") {
    const auto check = [](const mock_reply& reply, const std::string& expected) {
        mock_s3 server(script{reply});
        CHECK_THROWS_WITH(get(bucket(), "a"), Contains("s3://bucket/run/a") && Contains(expected));
        CHECK(server.requests().size() == 1);
    };
    check(failure(404, "NoSuchBucket"), "NoSuchBucket");
    check({404, "not an S3 server"}, "HTTP 404");
    check({301, "", "Location: /elsewhere\r\n"}, "AWS_REGION");
    check({200, "foreign"}, "is corrupt");
    check({200, "x", "", std::size_t{6} << 30}, "too large");
}

TEST_CASE("credentials stay out of messages and serialized stores", "[storage][s3]") {
    mock_s3 server(script{failure(403, "AccessDenied", "test-access-key test/secret+key test-token")});
    server.variables.set("AWS_SESSION_TOKEN", "test-token");
    CHECK_THROWS_WITH(get(bucket(), "a"), Contains("HTTP 403, AccessDenied") && !Contains("test"));
    CHECK_THAT(server.requests().at(0), Contains("x-amz-security-token: test-token\r\n") && Contains(";x-amz-security-token") &&
                                            Contains("Credential=test-access-key/") && !Contains("secret"));
    covey::byte_buffer buffer;
    covey::wire::encode(buffer, bucket().sub("a"));
    CHECK_FALSE(has(covey::as_text(buffer), "test"));
    CHECK(covey::wire::decode<store>(buffer).location() == "s3://bucket/run/a");
}

TEST_CASE("invalid S3 settings fail before any request", "[storage][s3]") {
    mock_s3 server(script{{200}});
    const auto check = [](const char* name, const std::string& value) {
        s3_environment changed;
        changed.set(name, value);
        CHECK_THROWS_WITH(get(bucket(), "a"), Contains(name) && !Contains("hidden"));
    };
    check("AWS_SECRET_ACCESS_KEY", "");
    check("AWS_SESSION_TOKEN", "hidden\r\n");
    check("AWS_REGION", "a/b");
    check("AWS_MAX_ATTEMPTS", "0");
    check("COVEY_S3_TIMEOUT_SECONDS", "1s");
    check("AWS_ENDPOINT_URL", std::string(std::getenv("AWS_ENDPOINT_URL")).insert(7, "user:hidden@"));

    const std::size_t size = std::size_t{5} << 30;
    void* const huge = ::mmap(nullptr, size, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    REQUIRE(huge != MAP_FAILED);
    const covey::bytes_view body(static_cast<const std::byte*>(huge), size);
    CHECK_THROWS_WITH(covey::storage::open_backend("s3://bucket")->write("a", body.first(40), body, {}), Contains("5 GiB"));
    ::munmap(huge, size);
    CHECK(server.requests().empty());
}

TEST_CASE("the URL of a bucket follows its name and region", "[storage][s3]") {
    covey::storage::s3_settings settings{.region = "eu-west-1", .endpoint = ""};
    CHECK(settings.bucket_url("runs") == "https://runs.s3.eu-west-1.amazonaws.com");
    CHECK(settings.bucket_url("my.runs") == "https://s3.eu-west-1.amazonaws.com/my.runs");
    settings.endpoint = "http://127.0.0.1:9000/";
    CHECK(settings.bucket_url("runs") == "http://127.0.0.1:9000/runs");
    settings.addressing = covey::storage::s3_addressing::virtual_host;
    CHECK(settings.bucket_url("runs") == "http://127.0.0.1:9000/runs");
    settings.endpoint = "s3.example:9000";
    CHECK(settings.bucket_url("runs") == "https://runs.s3.example:9000");
    settings = {.addressing = covey::storage::s3_addressing::path};
    CHECK(settings.bucket_url("runs") == "https://s3.us-east-1.amazonaws.com/runs");
}

}  // namespace covey_test::storage::s3
