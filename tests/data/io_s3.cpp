// Reading and committing on S3.
#include <data/io_support.hpp>
#include <data/s3_server.hpp>
#include <storage/mock_s3.hpp>
#include <support/skip.hpp>

#include <arrow/filesystem/filesystem.h>

namespace io_s3_test {
using namespace covey_test;
using namespace covey_test::io;

/// The objects of the bucket, as other tools see them.
class bucket {
public:
    strings keys(const std::string& folder) const {
        arrow::fs::FileSelector selector;
        selector.base_dir = "test-bucket/" + folder;
        selector.recursive = true;
        selector.allow_not_found = true;
        std::set<std::string> found;
        for (const auto& entry : value_of(m_system->GetFileInfo(selector))) {
            const std::string key = entry.path().substr(selector.base_dir.size() + 1);
            // The pieces of one generation of the manifest count as one key.
            if (entry.IsFile()) found.insert(key.starts_with("_covey_manifest/") ? key.substr(0, key.find('.')) : key);
        }
        return {found.begin(), found.end()};
    }

    void put(const std::string& key, const std::string& text) const {
        const auto stream = value_of(m_system->OpenOutputStream("test-bucket/" + key));
        check(stream->Write(text));
        check(stream->Close());
    }

    void remove(const std::string& key) const { check(m_system->DeleteFile("test-bucket/" + key)); }

private:
    std::shared_ptr<arrow::fs::FileSystem> m_system = value_of(arrow::fs::FileSystemFromUri(s3_server::uri("")));
};

std::string uri(const std::string& key) { return s3_server::uri(key); }

void check_reading(const bucket& objects) {
    write_file(uri("in/day=1/a b.parquet"), ids({1, 2}));
    write_file(uri("in/day=2/b.parquet"), ids({3}));
    write_file(uri("in/_hidden/c.parquet"), ids({4}));
    CHECK(rows_at(uri("in")) == strings{"1|1", "2|1", "3|2"});
    CHECK(rows_at(uri("in/**/?.parquet")) == strings{"3|2"});
    CHECK(rows_at(write_file(uri("rows.jsonl.gz"), ids({5, 6}))) == strings{"5", "6"});
    objects.put("lines.txt", "one\ntwo\nthree\n");
    CHECK(scan(at(uri("lines.txt")), {.split_bytes = 5}).rows() == strings{"one", "two", "three"});
    CHECK_THROWS_WITH(rows_at(uri("nothing")), Contains("no such file"));

    const listing files = list_files(at(uri("in/day=2/b.parquet")));
    objects.put("in/_delta_log/00000000000000000000.json",
                R"({"protocol":{"minReaderVersion":1}})"
                "\n"
                R"({"metaData":{"schemaString":"{\"type\":\"struct\",\"fields\":[{\"name\":\"id\",\"type\":\"long\"}]}"}})"
                "\n"
                R"({"add":{"path":"day=2/b.parquet","size":)" +
                    std::to_string(files.files.at(0).size) + "}}\n");
    CHECK(rows_at(uri("in")) == strings{"3"});
}

void check_commits(const bucket& objects) {
    const auto first = begin_output({.path = uri("out")});
    const std::string late = first->stage(0);
    write_partition(*first, 0, ids({1}));
    write_partition(*first, 1, ids({2}));
    CHECK_THROWS_WITH(rows_at(uri("out")), Contains("not committed"));
    first->commit();
    CHECK(objects.keys("out") == strings{"_covey_manifest/1", "part-00000.parquet", "part-00001.parquet"});
    write_file(late, ids({99}));
    write_file(uri("out/part-00007.parquet"), ids({98}));
    CHECK(rows_at(uri("out")) == strings{"1", "2"});
    CHECK(rows_at(uri("out/*.parquet")) == strings{"1", "2"});
    CHECK_THROWS_WITH(begin_output({.path = uri("out")}), Contains("already exists"));
    CHECK_THROWS_WITH(begin_output({.path = uri("out"), .overwrite = true}), Contains("part-00007.parquet"));
    objects.remove("out/part-00007.parquet");

    const auto second = begin_output({.path = uri("out"), .overwrite = true});
    write_partition(*second, 0, ids({3}));
    CHECK(rows_at(uri("out")) == strings{"1", "2"});
    second->commit();
    CHECK(rows_at(uri("out")) == strings{"3"});
    CHECK(objects.keys("out").size() == 2);

    const auto single = begin_output({.path = uri("one/file.parquet")});
    write_partition(*single, 0, ids({4}));
    single->commit();
    CHECK(objects.keys("one") == strings{"file.parquet"});

    open_writer({}, uri("unfinished/file.parquet"), ids({})->schema(), 0)->write(ids({1}));
    CHECK(objects.keys("unfinished").empty());
}

void check_resuming(const bucket& objects) {
    const output_request request{.path = uri("resumed"), .resume = true, .fingerprint = "plan"};
    write_partition(*begin_output(request), 1, ids({2, 3}));
    const auto interrupted = begin_output(request);
    CHECK(interrupted->finished() == std::map<std::size_t, std::int64_t>{{1, 2}});
    // The commit fails after it has copied the first file.
    write_partition(*interrupted, 0, ids({1}));
    const std::string lost = write_file(interrupted->stage(2), ids({4}));
    interrupted->accept(2, lost, 1);
    objects.remove(lost.substr(uri("").size()));
    CHECK_THROWS_AS(interrupted->commit(), data_error);
    CHECK_THROWS_WITH(rows_at(uri("resumed")), Contains("not committed"));

    const auto last = begin_output(request);
    CHECK(last->finished() == std::map<std::size_t, std::int64_t>{{0, 1}, {1, 2}});
    write_partition(*last, 2, ids({4}));
    last->commit();
    CHECK(rows_at(uri("resumed")) == strings{"1", "2", "3", "4"});
    CHECK(objects.keys("resumed").size() == 4);
    CHECK(begin_output(request)->is_committed());
}

void check_credentials(const s3_server& server) {
    const std::string place = "@test-bucket/secret?scheme=http&endpoint_override=";
    const std::string allowed = std::string("s3://") + s3_server::access_key + ":" + s3_server::secret_key + place;
    const auto output = begin_output({.path = allowed + server.endpoint()});
    write_partition(*output, 0, ids({1}));
    output->commit();
    CHECK(scan({.paths = {allowed + server.endpoint()}, .path_column = "file"}).rows() == strings{"1|" + uri("secret/part-00000.parquet")});
    CHECK_THROWS_WITH(rows_at("s3://somebody:hunter2" + place + server.endpoint()), Contains("credentials") && !Contains("hunter2"));

    const auto start = std::chrono::steady_clock::now();
    CHECK_THROWS_WITH(rows_at(allowed + "127.0.0.1:" + std::to_string(free_port())),
                      Contains("endpoint") && !Contains(s3_server::secret_key));
    CHECK(std::chrono::steady_clock::now() - start < limit(std::chrono::seconds(10)));
}

TEST_CASE("files are read from S3 and committed to it", "[data][io]") {
    if (const std::string why = s3_server::unavailable(); !why.empty()) return skip(why);
    const s3_server server;
    const bucket objects;
    check_reading(objects);
    check_commits(objects);
    check_resuming(objects);
    check_credentials(server);
}

TEST_CASE("the S3 client follows the settings of the environment, and outlasts a short outage", "[data][io]") {
    if (s3_server::unavailable().starts_with("Arrow")) return skip(s3_server::unavailable());
    using storage::mock_reply;
    using storage::mock_s3;
    const mock_reply found{.headers = "Last-Modified: Mon, 01 Jan 2024 00:00:00 GMT\r\n"};
    const auto list = [] { return list_files(at("s3://bucket/a.csv")).files.size(); };
    SECTION("an outage") {
        mock_s3 server({{mock_reply::drop}, {mock_reply::drop}, {mock_reply::drop}, found});
        server.variables.set("AWS_MAX_ATTEMPTS", "many");
        CHECK_THROWS_WITH(list(), Contains("AWS_MAX_ATTEMPTS"));
        server.variables.set("AWS_MAX_ATTEMPTS", "4");
        CHECK(list() == 1);
        for (const std::string& request : server.requests()) CHECK(request.starts_with("HEAD /bucket/a.csv "));  // and no listing
    }
    SECTION("a proxy") {
        mock_s3 proxy({found});
        const std::string address = std::getenv("AWS_ENDPOINT_URL");
        proxy.variables.set("http_proxy", address);
        proxy.variables.set("no_proxy", "example.org");
        CHECK(list() == 1);
        CHECK(proxy.requests().back().starts_with("HEAD " + address + "/bucket/a.csv "));
        proxy.variables.set("no_proxy", "example.org, 127.0.0.0/8");
        CHECK(list() == 1);
        CHECK(proxy.requests().back().starts_with("HEAD /bucket/a.csv "));
    }
    SECTION("an empty variable") {
        mock_s3 server({found});
        // The mock is the proxy too, so that a request for another endpoint cannot leave this host.
        for (const char* name : {"http_proxy", "https_proxy"}) server.variables.set(name, std::getenv("AWS_ENDPOINT_URL"));
        server.variables.set("AWS_ENDPOINT_URL_S3", "");
        CHECK(list() == 1);
        CHECK(server.requests().back().starts_with("HEAD /bucket/a.csv "));
    }
}

}  // namespace io_s3_test
