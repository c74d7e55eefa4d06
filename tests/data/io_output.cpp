// Writers, and commits to local folders.
#include <data/io_support.hpp>
#include <support/bin_dir.hpp>

namespace io_output_test {
using namespace covey_test;
using namespace covey_test::io;
namespace fs = std::filesystem;
using row_counts = std::map<std::size_t, std::int64_t>;

void write_output(const output_request& request, const batch& rows) {
    const auto output = begin_output(request);
    write_partition(*output, 0, rows);
    output->commit();
}

void replace_in_file(const temporary_directory& folder, const std::string& name, const std::string& old, const std::string& text) {
    std::string contents = read_file(folder.file(name));
    folder.write(name, contents.replace(contents.find(old), old.size(), text));
}

TEST_CASE("a writer that fails or does not finish leaves no file", "[data][io]") {
    const temporary_directory folder;
    for (const char* name : {"a.parquet", "a.csv", "a.jsonl", "a.jsonl.gz"}) {
        fs::create_symlink("/dev/full", folder.file(name));
        CHECK_THROWS_WITH(write_file(folder.file(name), ids(std::vector<std::int64_t>(100'000))),
                          Contains(name) && Contains("the disk is full"));
    }
    open_writer({}, folder.file("b.parquet"), ids({})->schema(), 0)->write(ids({1}));
    CHECK_THROWS_WITH(write_file(folder.file("c.parquet"), ids({1}), {.compression = "zip"}), Contains("\"zip\""));
    CHECK(names_in(folder.path()).empty());
}

TEST_CASE("a folder appears at the commit, with the accepted files in order", "[data][io]") {
    const temporary_directory folder;
    const std::string path = folder.file("new/out");
    const auto output = begin_output({.path = path});
    CHECK(!output->is_single_file());
    write_file(output->stage(2), ids({97}));
    const std::string late = output->stage(2);
    const std::string repeated = write_file(output->stage(10), ids({3}));
    output->accept(10, repeated, 1);
    write_file(repeated, ids({98}));
    write_partition(*output, 2, ids({1, 2}));
    write_partition(*output, 1, ids({}));
    output->accept(0, "", 0);
    CHECK_THROWS_WITH(output->accept(3, output->stage(3), 1), Contains("shared by all hosts"));
    CHECK(!fs::exists(path));
    output->commit();
    CHECK_THROWS_AS(open_writer({}, late, ids({})->schema(), 0), data_error);
    CHECK(names_in(folder.file("new")) == strings{"out"});
    CHECK(names_in(path) == strings{"_covey_manifest", "part-00000.parquet", "part-00001.parquet"});
    CHECK(rows_at(path) == strings{"1", "2", "3"});
    fs::remove(path + "/part-00001.parquet");
    CHECK_THROWS_WITH(rows_at(path), Contains("part-00001.parquet") && Contains("missing"));

    write_output({.path = folder.file("empty")}, ids({}));
    CHECK(describe(*scan(at(folder.file("empty"))).schema) == "id: int64");
}

TEST_CASE("existing output is replaced only on request, and only if it is a dataset", "[data][io]") {
    const temporary_directory folder;
    const output_request replace{.path = folder.file("out"), .overwrite = true};
    fs::create_directory(replace.path);
    write_output({.path = replace.path}, ids({1}));
    CHECK_THROWS_WITH(begin_output({.path = replace.path}), Contains("already exists"));
    write_partition(*begin_output(replace), 0, ids({2}));
    CHECK(rows_at(replace.path) == strings{"1"});
    write_output(replace, ids({3}));
    CHECK(rows_at(replace.path) == strings{"3"});
    CHECK(names_in(folder.path()) == strings{"out"});

    const auto output = begin_output(replace);
    folder.write("out/thesis.txt", "precious");
    CHECK_THROWS_WITH(output->commit(), Contains("thesis.txt"));
    CHECK_THROWS_WITH(begin_output(replace), Contains("thesis.txt"));
    CHECK(read_file(folder.file("out/thesis.txt")) == "precious");

    folder.write("other/part-0.snappy.parquet", "");
    folder.write("other/_SUCCESS", "");
    fs::create_directory_symlink(folder.file("other"), folder.file("link"));
    write_output({.path = folder.file("link"), .overwrite = true}, ids({4}));
    CHECK(rows_at(folder.file("other")) == strings{"4"});
}

TEST_CASE("a path with the format's extension is one file", "[data][io]") {
    const temporary_directory folder;
    const output_request request{.path = folder.file("a.jsonl.gz"), .how = {.format = file_format::json_lines}};
    write_output(request, ids({1}));
    CHECK_THROWS_WITH(begin_output(request), Contains("already exists"));
    write_output({.path = request.path, .how = request.how, .overwrite = true}, ids({2}));
    CHECK(rows_at(request.path) == strings{"2"});
    CHECK_THROWS_WITH(begin_output({.path = folder.file("b.parquet"), .resume = true}), Contains("folder"));
    CHECK_THROWS_WITH(begin_output({.path = folder.file("b.csv"), .how = {file_format::csv, "gzip"}}), Contains(".csv.gz"));
    CHECK_THROWS_WITH(begin_output({.path = folder.file("b"), .how = {file_format::csv, "snappy"}}), Contains("snappy"));
    CHECK(names_in(folder.path()) == strings{"a.jsonl.gz"});
    write_output({.path = folder.file("c"), .how = {file_format::csv, "zstd"}}, ids({3}));
    CHECK(rows_at(folder.file("c/part-00000.csv.zst")) == strings{"3"});
}

TEST_CASE("a resumed write keeps the accepted partitions", "[data][io]") {
    const temporary_directory folder;
    output_request request{.path = folder.file("out"), .resume = true, .fingerprint = "plan \xFF", .layout = "first"};
    const auto killed = begin_output(request);
    killed->set_inputs("inputs");
    write_partition(*killed, 1, ids({2, 3}));
    killed->accept(2, "", 0);
    const std::string unaccepted = write_file(killed->stage(0), ids({99}));

    CHECK_THROWS_WITH(begin_output({.path = request.path, .resume = true, .fingerprint = "other"}), Contains("different plan"));
    request.layout = "second";
    const auto resumed = begin_output(request);
    CHECK_THROWS_WITH(killed->accept(0, unaccepted, 1), Contains("another write"));
    killed->abort();
    CHECK(resumed->layout() == "first");
    CHECK(resumed->finished() == row_counts{{1, 2}, {2, 0}});
    resumed->set_inputs("inputs");
    write_partition(*resumed, 0, ids({1}));
    fs::copy(folder.file(".out_covey_staging"), folder.file("staging before the commit"));
    resumed->commit();
    CHECK(rows_at(request.path) == strings{"1", "2", "3"});

    fs::rename(folder.file("staging before the commit"), folder.file(".out_covey_staging"));  // as if killed before the cleanup
    const auto again = begin_output(request);
    CHECK(again->is_committed());
    CHECK_NOTHROW(again->set_inputs("inputs"));
    CHECK_THROWS_WITH(again->set_inputs("other"), Contains("input files have changed"));
    CHECK_THROWS_WITH(begin_output({.path = request.path, .resume = true, .fingerprint = "other"}), Contains("already exists"));
    CHECK(names_in(folder.path()) == strings{"out"});
    folder.write(".out_covey_staging/_accepted-0.json", "");  // as if killed during the cleanup
    CHECK(begin_output(request)->is_committed());
    CHECK(names_in(folder.path()) == strings{"out"});
}

TEST_CASE("an interrupted commit is repeated", "[data][io]") {
    const temporary_directory folder;
    const output_request request{.path = folder.file("out"), .overwrite = true, .resume = true, .fingerprint = "plan"};
    write_output({.path = request.path}, ids({1}));
    const auto killed = begin_output(request);
    write_partition(*killed, 0, ids({2}));
    // The state between the two renames that replace a folder where RENAME_EXCHANGE is not available.
    folder.write(".out_covey_staging/_publish/part-00005.parquet", "partial");
    fs::rename(request.path, folder.file(".out_covey_staging/_replaced"));
    const auto resumed = begin_output(request);
    CHECK(rows_at(request.path) == strings{"1"});
    CHECK(resumed->finished() == row_counts{{0, 1}});
    resumed->commit();
    CHECK(rows_at(request.path) == strings{"2"});
}

TEST_CASE("a write that does not resume discards an unfinished one", "[data][io]") {
    const temporary_directory folder;
    write_partition(*begin_output({.path = folder.file("out"), .resume = true}), 1, ids({1}));
    write_output({.path = folder.file("out")}, ids({2}));
    CHECK(rows_at(folder.file("out")) == strings{"2"});
    CHECK(names_in(folder.path()) == strings{"out"});
}

TEST_CASE("version 1 of the manifest and the resume records is read, and newer versions are refused", "[data][io]") {
    const temporary_directory folder;
    const std::string samples = covey_test::in_bin_dir("../corpus/samples");
    fs::copy(samples + "/committed_v1", folder.file("done"));
    fs::copy(samples + "/staging_v1", folder.file(".out_covey_staging"));
    output_request request{
        .path = folder.file("done"), .how = {.format = file_format::json_lines}, .resume = true, .fingerprint = "plan 1"};
    CHECK(rows_at(request.path) == strings{"1", "2", "3"});
    CHECK(begin_output(request)->is_committed());
    CHECK_THROWS_AS(begin_output(request)->set_inputs("inputs 2"), data_error);
    replace_in_file(folder, "done/_covey_manifest.json", "\"version\": 1", "\"version\": 6");
    CHECK_THROWS_WITH(rows_at(request.path), Contains("_covey_manifest.json") && Contains("version 6"));
    replace_in_file(folder, "done/_covey_manifest.json", "\"version\": 6", "\"version\": 1e30");
    CHECK_THROWS_WITH(rows_at(request.path), Contains("_covey_manifest.json") && Contains("damaged"));

    request.path = folder.file("out");
    for (const char* name : {".out_covey_staging/_write.json", ".out_covey_staging/_accepted-2.json"}) {
        replace_in_file(folder, name, "\"version\": 1", "\"version\": 6");
        CHECK_THROWS_WITH(begin_output(request), Contains(name) && Contains("version 6"));
        replace_in_file(folder, name, "\"version\": 6", "\"version\": 1");
    }
    const auto resumed = begin_output(request);
    CHECK(resumed->layout() == "3 partitions");
    CHECK(resumed->finished() == row_counts{{1, 0}, {2, 2}});
    resumed->set_inputs("inputs 1");
    write_partition(*resumed, 0, ids({1}));
    resumed->commit();
    CHECK(rows_at(request.path) == strings{"1", "2", "3"});
}

}  // namespace io_output_test
