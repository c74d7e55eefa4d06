// Datasets on real processes: kills, memory, a full disk, and the examples. COVEY_TEST_DATA_ROWS sets the size of the queries.
#include <covey/core/config.hpp>

#include <catch2/catch.hpp>
#include <cluster/process.hpp>
#include <support/skip.hpp>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <map>

namespace covey_test_data_processes {

using namespace covey_test;
using namespace std::chrono_literals;
using Catch::Contains;
using words = std::vector<std::string>;

std::string variable(const char* name, const char* otherwise = "") {
    const char* const value = std::getenv(name);
    return value != nullptr ? value : otherwise;
}

std::string output_of(process running) {
    const int status = running.wait(limit(600s));
    INFO(running.err());
    REQUIRE(status == 0);
    return running.out();
}

process job(words launch, const words& arguments) {
    launch.insert(launch.begin(), {"run", "--threads", "1"});
    launch.push_back(program("data_job"));
    launch.insert(launch.end(), arguments.begin(), arguments.end());
    return peerd(launch);
}

std::int64_t figure(const std::string& output, const std::string& name) {
    REQUIRE_THAT(output, Contains(name + " "));
    return std::stoll(output.substr(output.find(name + " ") + name.size()));
}

std::string duckdb(const std::string& database, const std::string& sql) {
    return output_of(process({variable("COVEY_TEST_DUCKDB"), "-init", "/dev/null", "-bail", "-noheader", "-csv", database, "-c",
                              "SET autoinstall_known_extensions = false; " + sql}));
}

void compare_with_duckdb(const std::string& query, const std::string& sql) {
    if (variable("COVEY_TEST_DUCKDB").empty()) return skip("DuckDB is not installed; run tools/deps duckdb");
    const temporary_directory folder;
    const std::string rows = variable("COVEY_TEST_DATA_ROWS", "100000");
    const std::string database = folder.file("expected.db");
    output_of(job({"-n", "2"}, {"generate", folder.path(), rows}));
    const auto files = [&folder](const std::string& glob) { return "read_parquet('" + folder.file(glob) + "')"; };
    duckdb(database, "CREATE VIEW orders AS FROM " + files("orders/*.parquet") + "; CREATE VIEW customers AS FROM " +
                         files("customers/*.parquet") + "; CREATE TABLE expected AS " + sql);

    const words phases = COVEY_SANITIZED ? words{"pool", "stream"} : words{"none", "scan", "pool", "write", "stream"};
    for (const std::string& phase : phases) {
        CAPTURE(phase);
        const std::string output = output_of(job({"-n", "3", "--isolate"}, {query, folder.path(), rows, phase}));
        CHECK((figure(output, "restarted") > 0) == (phase != "none"));
        // Files are read in the order of their names, and a table keeps that order.
        std::string comparing = "CREATE TEMP TABLE found AS FROM " + files(phase == "stream" ? "one.parquet" : "out/*.parquet");
        comparing += "; SELECT count(*) > 0 AND count(*) = (SELECT count(*) FROM expected), (SELECT count(*) FROM (";
        comparing +=
            query == "sort" ? "SELECT rowid, * FROM expected EXCEPT ALL SELECT rowid, * FROM found" : "FROM expected EXCEPT ALL FROM found";
        CHECK(duckdb(database, comparing + ")) FROM found") == "true,0\n");
    }
}

TEST_CASE("a group-by equals DuckDB's, with a peer killed in each phase", "[data][busy]") {
    compare_with_duckdb("group", "SELECT product, count(*), sum(price), max(quantity) FROM orders WHERE quantity < 25 GROUP BY product");
}

TEST_CASE("a join equals DuckDB's, with a peer killed in each phase", "[data][busy]") {
    compare_with_duckdb("join", "SELECT * FROM orders LEFT JOIN customers USING (customer)");
}

TEST_CASE("a sort equals DuckDB's, with a peer killed in each phase", "[data][busy]") {
    compare_with_duckdb("sort", "SELECT * FROM orders ORDER BY price, customer DESC, id");
}

TEST_CASE("a write resumes after its whole job was killed, and a crash names its signal", "[data]") {
    const temporary_directory folder;
    output_of(job({"-n", "1"}, {"generate", folder.path(), "100000"}));
    const words copy{"copy", folder.path(), "100000", "write"};
    CHECK(job({"-n", "1"}, copy).wait(limit(60s)) != 0);
    CHECK_FALSE(std::filesystem::exists(folder.file("out")));
    CHECK(figure(output_of(job({"-n", "2"}, copy)), "resumed") > 0);
    for (const char* name : {"orders", "out"})
        output_of(process({program("dataset"), "convert", folder.file(name), folder.file(name) + ".csv"}));
    CHECK((read_file(folder.file("out.csv")) == read_file(folder.file("orders.csv"))));

    if (COVEY_SANITIZED) return;  // a sanitizer handles the signal itself
    process crashing = job({"-n", "3", "--isolate"}, {"copy", folder.path(), "100000", "crash"});
    CHECK(crashing.wait(limit(60s)) == 1);
    CHECK_THAT(crashing.err(), Contains("signal 11"));
}

TEST_CASE("a file has the rows of one attempt if a killed peer had skipped others", "[data]") {
    for (const char* when : {"before", "after"}) {
        const temporary_directory folder;
        CHECK(figure(output_of(job({"-n", "3", "--isolate"}, {"skip", folder.path(), "20000", when})), "same") == 1);
        CHECK(std::filesystem::exists(folder.file("killed")));
    }
}

TEST_CASE("a very long JSON value takes a few times its size", "[data]") {
    if (COVEY_SANITIZED) return skip("a sanitizer changes the use of memory");
    const temporary_directory folder;
    const auto peak = [&folder](const std::string& name, std::size_t length) {
        const std::string file = folder.write(name + ".jsonl", R"({"text":")" + std::string(length, 'x') + "\"}\n");
        return figure(output_of(job({"-n", "1"}, {"convert", file, "0", folder.file(name)})), "peak");
    };
    CHECK(peak("long", 40 << 20) <= peak("short", 1) + 280);
}

TEST_CASE("sorting ten times the budget stays within one and a half", "[data][long][busy][timeout=400]") {
    if (COVEY_SANITIZED) return skip("a sanitizer changes the use of memory");
    // On one peer, because the resident set of a process includes the blocks that it maps from others.
    const std::int64_t peak = figure(output_of(job({"-n", "1"}, {"memory", "sort", "160", "10"})), "peak");
    WARN("peak resident memory with a budget of 160 MiB: " << peak << " MiB");
    CHECK(peak <= 240);
}

void check_keys_within_budget(const std::string& allocator, std::int64_t allowed_mib) {
    if (COVEY_SANITIZED) return skip("a sanitizer changes the use of memory");
    const auto peak = [&allocator](const char* plan, const char* rows) {
        return figure(output_of(process({"/usr/bin/env", "ARROW_DEFAULT_MEMORY_POOL=" + allocator, "COVEY_THREADS=1", program("data_job"),
                                         "one-key", plan, "48", rows})),
                      "peak");
    };
    for (const char* plan : {"0", "1", "2", "3", "4", "5", "6"}) {
        CAPTURE(plan);
        CHECK(peak(plan, "1000000") <= peak(plan, "1000") + allowed_mib);  // 120 MiB of rows
    }
}

TEST_CASE("skewed, null or unique keys do not break the budget of a group, join, sort or distinct", "[data][busy][timeout=400]") {
    check_keys_within_budget("system", 48);
}

TEST_CASE("what Arrow's default allocator adds to the budget does not grow with skew", "[data][long][busy][timeout=400]") {
    check_keys_within_budget("", 48 + 40);
}

void check_reads(const std::string& megabytes) {
    if (!std::filesystem::exists("/proc/self/io")) return skip("this kernel does not count what a process reads");
    const std::string output = output_of(job({"-n", "1"}, {"reads", "", "32", megabytes}));
    WARN("percent of " << megabytes << " MB that a shuffle reads with a budget of 32 MiB:\n" << output);
    for (const char* name : {"sort", "random", "hash"}) CHECK(figure(output, name) <= 130);
}

TEST_CASE("a spilled shuffle reads its data about once", "[data][busy]") { check_reads(COVEY_SANITIZED ? "20" : "200"); }

TEST_CASE("the share that a spilled shuffle reads again does not grow much with its input", "[data][long][busy][timeout=400]") {
    check_reads("2000");
}

TEST_CASE("a map pipeline's memory does not grow with its input", "[data][long][busy][timeout=400]") {
    if (COVEY_SANITIZED) return skip("a sanitizer changes the use of memory");
    const std::int64_t small = figure(output_of(job({"-n", "2"}, {"memory", "map", "64", "1"})), "peak");
    const std::int64_t large = figure(output_of(job({"-n", "2"}, {"memory", "map", "64", "10"})), "peak");
    WARN("peak resident memory: " << small << " MiB for 128 MiB of input, and " << large << " MiB for 1,280 MiB");
    CHECK(large <= small + 48);  // how far peers get ahead of the consumer varies within the budget
}

TEST_CASE("a shard of ten times the budget stays within twice that", "[data][long][busy][timeout=400]") {
    if (COVEY_SANITIZED) return skip("a sanitizer changes the use of memory");
    if (!std::filesystem::exists(program("data_driver"))) return skip("the build lacks libarchive or covey::data_images");
    const temporary_directory folder;
    const char* const pack = R"(cd "$0" && seq -f %g.jpg 5120 | xargs truncate -s 256K && tar cf a.tar *.jpg && gzip -1k a.tar)";
    output_of(process({"/bin/sh", "-c", pack, folder.path()}));
    for (const char* name : {"a.tar", "a.tar.gz"}) {
        const std::string output = output_of(job({"-n", "1"}, {"shard", folder.file(name), "128"}));
        WARN("peak resident memory for " << name << " with a budget of 128 MiB: " << figure(output, "peak") << " MiB");
        CHECK(figure(output, "bytes") == std::int64_t{1280} << 20);
        CHECK(figure(output, "peak") <= 256);
    }
}

TEST_CASE("the dataset example counts, shows and converts", "[data]") {
    const temporary_directory folder;
    const std::string in = folder.write("in.csv", "\xEF\xBB\xBFSales\r\n\r\nShop;Price\r\n\"a\nb\";1,5\r\nc;2,25\r\n");
    const auto dataset = [](words arguments) {
        arguments.insert(arguments.begin(), program("dataset"));
        return process(arguments);
    };
    CHECK(output_of(dataset({"count", in})) == "2\n");
    output_of(dataset({"convert", in, folder.file("out.parquet")}));
    CHECK(output_of(dataset({"show", folder.file("out.parquet")})) == "Shop  Price\na\\nb  1.5\nc     2.25\n");
    process failing = dataset({"count", folder.write("bad.csv", "a,b\n1,2\n3,4,5\n6,7\n")});
    CHECK(failing.wait(limit(60s)) == 1);
    CHECK(failing.out().empty());
    CHECK_THAT(failing.err(), Contains("bad.csv, line 3"));
}

TEST_CASE("a full disk gives a clear error and no output", "[data]") {
    const temporary_directory folder;
    const std::string disk = folder.file("disk");
    std::filesystem::create_directory(disk);
    // The file system exists only in the namespace of the shell.
    const auto on_small_disk = [&disk](const std::string& script, const words& arguments) {
        words command{"/usr/bin/env", "unshare", "-Urm", "sh", "-c", "mount -t tmpfs -o size=256k none \"$0\" || exit 99; " + script, disk};
        command.insert(command.end(), arguments.begin(), arguments.end());
        return process(command);
    };
    if (on_small_disk("true", {}).wait() != 0) return skip("this user cannot mount a file system in a namespace");
    output_of(job({"-n", "1"}, {"generate", folder.path(), "100000"}));
    for (const char* name : {"/out", "/out.parquet", "/out.csv"}) {
        process writing =
            on_small_disk(R"("$@"; echo $?; ls -A "$0")", {program("dataset"), "convert", folder.file("orders"), disk + name});
        writing.wait(limit(60s));
        CHECK(writing.out() == "1\n");
        CHECK_THAT(writing.err(), Contains("No space left on device"));
    }
}

TEST_CASE("the batch inference example labels files with the served model", "[data][busy]") {
    if (!std::filesystem::exists(program("batch_inference")))
        return skip("the example needs `tools/deps onnx`, and a build without sanitizers");
    const temporary_directory folder;
    std::string script = "#!/usr/bin/env python3\nimport sys\n\n";
    for (int i = 0; i < 20; ++i)
        script += "def step_" + std::to_string(i) + "(values):\n    return [v + 1 for v in values if v is not None]\n\n";
    for (int i = 0; i < 9; ++i) folder.write("in/" + std::to_string(i), script);
    folder.write("in/blank", " \n");
    const std::string output =
        output_of(peerd({"run", "-n", "2", "--threads", "1", program("batch_inference"), folder.file("in"), folder.file("out")}));
    CHECK(output == "label   count\npython  9\nblank   1\n");
}

}  // namespace covey_test_data_processes
