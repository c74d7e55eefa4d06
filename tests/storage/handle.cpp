#include <call/support.hpp>
#include <covey/call/remote.hpp>
#include <storage/support.hpp>

#include <filesystem>

namespace covey_test::storage::handle {

using Catch::Contains;
using covey::bytes_view;
using covey::storage::bytes;

// [example]
covey::task<std::size_t> save_and_load(std::string location, std::vector<std::byte> weights) {
    const auto run = covey::storage::store::open(location).sub("run-1");  // "runs" or "s3://bucket/runs"
    co_await run.put("step-100/weights", weights);

    const bool first = co_await run.create("owner", covey::as_bytes_view("peer-3"));
    if (!first) co_return 0;  // somebody else created it

    std::size_t total = 0;
    const std::vector<std::string> found = co_await run.list("step-100/");
    for (const std::string& key : found) {
        const std::optional<std::vector<std::byte>> value = co_await run.get(key);
        if (value) total += value->size();
    }
    co_return total;
}
// [/example]

TEST_CASE("the example in the storage manual", "[storage]") {
    const temporary_directory folder;
    CHECK(sync_wait(save_and_load(folder.path(), bytes(10))) == 10);
    CHECK(sync_wait(save_and_load(folder.path(), bytes(10))) == 0);
}

TEST_CASE("invalid keys and locations are refused", "[storage]") {
    const temporary_directory folder;
    const store blobs = store::open(folder.file("a/store"));
    const keys invalid{"..",   "../x",         "a/../../x",          folder.file("x"), "a//b", "./a", "..\\a", std::string("a\0b", 3),
                       "a\nb", ".covey-tmp-1", std::string(256, 'x')};
    for (const std::string& key : invalid) {
        CHECK_THROWS_WITH(put(blobs, key, "x"), Contains("invalid storage key"));
        CHECK_THROWS_AS(create(blobs, key, "x"), covey::error);
        CHECK_THROWS_AS(get(blobs, key), covey::error);
        CHECK_THROWS_AS(sync_wait(blobs.exists(key)), covey::error);
        CHECK_THROWS_AS(sync_wait(blobs.remove(key)), covey::error);
        CHECK_THROWS_AS(list(blobs, key + '/'), covey::error);
        CHECK_THROWS_AS(blobs.sub(key), covey::error);
    }
    CHECK_THROWS_AS(put(blobs, "", "x"), covey::error);
    CHECK_THROWS_AS(put(blobs.sub("a"), "", "x"), covey::error);
    CHECK(std::filesystem::is_empty(folder.path()));

    for (const char* location : {"", "gs://secret", "s3://", "s3://../secret", "s3://user:secret@bucket/a", "s3://bucket/a?key=secret"}) {
        CHECK_THROWS_WITH(store::open(location), Contains("invalid") && !Contains("secret"));
    }
    CHECK_THROWS_WITH(get(store(), "a"), Contains("empty store handle"));
}

TEST_CASE("a task owns its handle, its key and a moved value", "[storage]") {
    const temporary_directory folder;
    auto replacing = store::open(folder.path()).sub("a").put(std::string(40, 'k'), bytes(100, std::byte{'x'}));
    auto creating = store::open(folder.path()).create("b", bytes(3, std::byte{'y'}));
    sync_wait(std::move(replacing));
    const bool created = sync_wait(std::move(creating));
    CHECK(created);
    CHECK(get(store::open(folder.path()), "a/" + std::string(40, 'k')) == std::string(100, 'x'));
    CHECK(get(store::open(folder.path()), "b") == "yyy");
}

class memory_backend final : public covey::storage::backend {
public:
    bool write(const std::string& key, bytes_view head, bytes_view body, covey::storage::write_mode) override {
        values[key] = std::string(covey::as_text(head)).append(covey::as_text(body));
        return true;
    }
    std::optional<bytes> read(const std::string& key) override {
        const bytes_view value = as_bytes_view(values.at(key));
        return bytes(value.begin(), value.end());
    }
    bool exists(const std::string& key) override { return values.contains(key); }
    keys list(const std::string&) override { return {"a/2", "b", "a/1", "a/"}; }
    void remove(const std::string&) override { throw storage_error("injected"); }
    std::string location() const override { return "memory"; }

    std::map<std::string, std::string> values;
};

TEST_CASE("a custom backend gets checksums but cannot be serialized", "[storage]") {
    const auto memory = std::make_shared<memory_backend>();
    const store blobs = store(memory).sub("a");
    put(blobs, "key", "value");
    CHECK(get(blobs, "key") == "value");
    memory->values.at("a/key").back() = '!';
    CHECK_THROWS_WITH(get(blobs, "key"), Contains("memory/a/key is corrupt"));
    CHECK(list(blobs) == keys{"1", "2"});
    CHECK_THROWS_WITH(sync_wait(blobs.remove("key")), "injected");
    covey::byte_buffer buffer;
    CHECK_THROWS_WITH(covey::wire::encode(buffer, blobs), Contains("custom backend cannot be serialized"));
}

covey::task<std::size_t> size_of(store blobs, std::string key) {
    const auto value = co_await blobs.get(key);
    co_return value.value().size();
}

TEST_CASE("a store and its exceptions cross between peers", "[storage]") {
    const temporary_directory folder;
    const store blobs = store::open(folder.path()).sub("a");
    put(blobs, "good", "12345");
    folder.write("a/bad", "foreign");
    covey_test_call::group peers(2);
    const auto size_on_other = [&](const store& target, const std::string& key) {
        return peers[0].run(covey::remote(covey::on(peers.id(1)), covey::fn<size_of>, target, key));
    };
    CHECK(size_on_other(blobs, "good") == 5);
    CHECK_THROWS_AS(size_on_other(blobs, "bad"), covey::storage::corrupt);
    CHECK_THROWS_WITH(size_on_other(store(), "good"), Contains("empty store handle"));
}

#ifndef COVEY_TEST_S3
TEST_CASE("a build without S3 says what it lacks", "[storage]") { CHECK_THROWS_WITH(store::open("s3://bucket/a"), Contains("libcurl")); }
#endif

}  // namespace covey_test::storage::handle
