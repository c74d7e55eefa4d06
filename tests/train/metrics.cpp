#include <cluster/process.hpp>
#include <covey/core/error.hpp>
#include <covey/train/impl/metrics/event_records.hpp>
#include <covey/train/metrics.hpp>
#include <support/skip.hpp>

#include <catch2/catch.hpp>

#include <fcntl.h>
#include <sys/resource.h>
#include <unistd.h>

#include <cmath>
#include <csignal>
#include <filesystem>
#include <map>
#include <random>
#include <sstream>
#include <thread>

namespace covey_test_metrics {

using Catch::Contains;
using covey::train::metrics;
using covey_test::read_file;
using covey_test::temporary_directory;
using lines = std::vector<std::string>;

metrics open_in(const temporary_directory& folder) {
    return metrics({.directory = folder.path(), .terminal = false, .allow_rewind = true});
}

/// Returns the rows of metrics.csv without their times.
lines rows_in(const temporary_directory& folder) {
    std::istringstream text(read_file(folder.file("metrics.csv")));
    std::string line;
    std::getline(text, line);
    CHECK(line == "step,time,name,value");
    lines rows;
    while (std::getline(text, line)) {
        const std::size_t first = line.find(',');
        rows.push_back(first == std::string::npos ? line : line.erase(first, line.find(',', first + 1) - first));
    }
    return rows;
}

/// Returns what `action` writes to standard error.
template <class Action>
std::string printed_by(Action action) {
    const temporary_directory folder;
    const int saved = ::dup(2), file = ::open(folder.write("stderr", "").c_str(), O_WRONLY);
    ::dup2(file, 2);
    action();
    ::dup2(saved, 2);
    ::close(saved);
    ::close(file);
    return read_file(folder.file("stderr"));
}

TEST_CASE("metrics reach the CSV file without a flush", "[train][metrics]") {
    const temporary_directory folder;
    metrics log = open_in(folder);
    log.log(0, {{"loss", 0.3}});
    log.log(std::size_t{1}, {{"loss", 0.25F}, {"samples", 64}});
    const std::vector<covey::train::scalar> odd{{"=1+1", NAN}, {"a,\"b\"", -HUGE_VAL}};
    log.log(2, odd);
    CHECK(rows_in(folder) == lines{R"(0,"loss",0.3)", R"(1,"loss",0.25)", R"(1,"samples",64)", R"(2,"'=1+1",nan)", R"(2,"a,""b""",-inf)"});
}

TEST_CASE("metrics continue a frozen CSV file with a torn last line", "[train][metrics]") {
    const temporary_directory folder;
    folder.write("metrics.csv",
                 "step,time,name,value\n1,1700000000.000,\"loss\",3\n1,1700000000.000,\"'-old\",7\nnot a row\n"
                 "2,1700000001.000,\"loss\",2\n3,1700000002.000,\"loss\",1\n4,1700000003.000,\"lo");
    open_in(folder).log(2, {{"loss", 2.5}});
    CHECK(rows_in(folder) == lines{R"(1,"loss",3)", R"(1,"'-old",7)", "not a row", R"(2,"loss",2.5)"});
    CHECK_THAT(read_file(folder.file("metrics.svg")), Contains("<title>loss</title>") && Contains("<title>-old</title>"));
}

TEST_CASE("metrics keep the last value of each step across rewinds and crashes", "[train][metrics]") {
    const temporary_directory folder;
    std::mt19937 random(33);
    std::map<char, std::map<int, int>> model;
    int step = 0, value = 0;
    for (int run = 0; run < 12; ++run) {
        metrics log = open_in(folder);
        for (int i = 0; i < 60; ++i) {
            const bool goes_back = random() % 10 == 0;
            step = goes_back ? std::max(0, step - static_cast<int>(random() % 12)) : step + 1;
            if (goes_back) log.allow_rewind();
            const char name = static_cast<char>('a' + random() % 3);
            log.log(step, {{std::string(1, name), ++value}});
            model[name].erase(model[name].lower_bound(step), model[name].end());
            model[name][step] = value;
            if (random() % 40 == 0) log.flush();
        }
        const std::string before_flush = read_file(folder.file("metrics.csv"));
        log = metrics();
        if (run % 2 == 0) folder.write("metrics.csv", before_flush);
    }
    lines expected;
    for (const auto& [name, points] : model) {
        for (const auto& [at, last] : points)
            expected.push_back(std::to_string(at).append({',', '"', name, '"', ','}) + std::to_string(last));
    }
    CHECK_THAT(rows_in(folder), Catch::UnorderedEquals(expected));
}

TEST_CASE("metrics erase no rows unless training has gone back", "[train][metrics]") {
    const temporary_directory folder;
    const covey::train::metrics_options options{.directory = folder.path(), .terminal = false};
    metrics log(options);
    for (const int value : {1, 2}) log.log(5, {{"loss", value}});
    CHECK_THROWS_WITH(log.log(4, {{"other", 1}, {"loss", 3}}), Contains("would erase its rows up to step 5"));
    log = metrics();
    log = metrics(options);
    CHECK_THROWS_WITH(log.log(5, {{"loss", 4}}), Contains("earlier run"));
    log.log(6, {{"loss", 5}});
    log.flush();
    CHECK(rows_in(folder) == lines{R"(5,"loss",1)", R"(5,"loss",2)", R"(6,"loss",5)"});
}

TEST_CASE("metrics refuse bad input and lose nothing", "[train][metrics]") {
    const temporary_directory folder;
    folder.write("other/metrics.csv", "epoch,loss\n1,2");
    CHECK_THROWS_WITH(metrics({.directory = folder.file("other")}), Contains("another program"));
    CHECK(read_file(folder.file("other/metrics.csv")) == "epoch,loss\n1,2");
    CHECK_THROWS_AS(metrics({.directory = folder.file("other/metrics.csv/below")}), std::system_error);
    CHECK_THROWS_AS(metrics({.directory = "s3://bucket/run"}), covey::error);

    metrics log = open_in(folder);
    CHECK_THROWS_AS(log.log(-1, {{"loss", 1}}), covey::error);
    for (const std::string& name : lines{"", "two\nlines", "\x1b[2J", "\xff", "\xc3", std::string(201, 'x')}) {
        CHECK_THROWS_AS(log.log(1, {{"good", 1}, {name, 1}}), covey::error);
    }
    CHECK(rows_in(folder).empty());

    metrics silent({.terminal = false});
    for (int i = 0; i < 1000; ++i) silent.log(1, {{std::to_string(i), 1}});
    CHECK_THROWS_WITH(silent.log(1, {{"one more", 1}}), Contains("1000 names"));
}

TEST_CASE("a failed write of metrics is reported by flush and leaves whole rows", "[train][metrics]") {
    const temporary_directory folder;
    metrics log = open_in(folder);
    const std::string name(200, 'x');
    const std::string printed = printed_by([&] {
        rlimit before{};
        ::getrlimit(RLIMIT_FSIZE, &before);
        const rlimit small{400, before.rlim_max};
        const auto handler = std::signal(SIGXFSZ, SIG_IGN);
        ::setrlimit(RLIMIT_FSIZE, &small);
        for (int step = 0; step < 3; ++step) log.log(step, {{name, 1}});
        ::setrlimit(RLIMIT_FSIZE, &before);
        std::signal(SIGXFSZ, handler);
    });
    CHECK_THAT(printed, Contains("cannot write") && Contains("metrics.csv"));
    log.log(3, {{"loss", 1}});
    CHECK_THROWS_AS(log.flush(), std::system_error);
    CHECK_NOTHROW(log.flush());
    CHECK(rows_in(folder) == lines{"0,\"" + name + "\",1", R"(3,"loss",1)"});
}

TEST_CASE("metrics limit the rate of terminal lines", "[train][metrics]") {
    CHECK(printed_by([] {
              metrics log({.terminal_interval = std::chrono::hours(24)});
              log.log(1, {{"loss", 0.5}});
              log.log(2, {{"loss", 0.4}, {"accuracy", 0.9}});
              log.log(3, {{"loss", 1.0 / 3}});
          }) == "step 1  loss 0.5\nstep 3  loss 0.333333  accuracy 0.9\n");
    CHECK(printed_by([] { metrics().log(1, {{"loss", 0.5}}); }).empty());
}

TEST_CASE("metrics from several threads are all kept, in a picture of bounded size", "[train][metrics]") {
    const temporary_directory folder;
    metrics log = open_in(folder);
    const auto work = [&](const char* name) {
        for (int step = 0; step < 10'000; ++step) {
            log.log(step, {{name, std::sin(step)}});
            if (step % 2500 == 0) log.flush();
        }
    };
    std::thread first(work, "a"), second(work, "b");
    first.join();
    second.join();
    log.flush();
    CHECK(rows_in(folder).size() == 20'000);
    const std::string svg = read_file(folder.file("metrics.svg"));
    CHECK(svg.size() < 25'000);
    CHECK_THAT(svg, Contains("means of 32 values"));
}

TEST_CASE("event records equal those of TensorBoard's writer", "[train][metrics]") {
    namespace events = covey::train::detail::events;
    const auto hex = [](const std::string& bytes) {
        constexpr std::string_view digits = "0123456789abcdef";
        std::string text;
        for (const char c : bytes) text += {digits[static_cast<unsigned char>(c) / 16U], digits[static_cast<unsigned char>(c) % 16U]};
        return text;
    };
    const std::vector<covey::train::scalar> values{{"loss", 0.25}, {"n", 3}};
    CHECK(hex(events::version_record(1.5)) == "1800000000000000a37f4b2209000000000000f83f1a0d627261696e2e4576656e743a322a28646c");
    CHECK(hex(events::restart_record(1.5, 300)) == "100000000000000095fbfe1809000000000000f83f10ac023a020801713b788a");
    CHECK(hex(events::scalar_record(1.5, 300, values)) ==
          "2500000000000000eabc36f309000000000000f83f10ac022a170a0b0a046c6f7373150000803e0a080a016e15000040406a3bf773");
}

TEST_CASE("TensorBoard reads resumed metrics without repeated steps", "[train][metrics]") {
    const char* const python = std::getenv("COVEY_TEST_PYTHON");
    const char* const scripts = std::getenv("COVEY_TEST_TRAIN_DIR");
    if (python == nullptr || scripts == nullptr) return covey_test::skip("COVEY_TEST_PYTHON does not name a Python with TensorBoard");
    const temporary_directory folder;
    const auto train = [](metrics& log, int first, int last, int value) {
        for (int step = first; step <= last; ++step) {
            log.log(step, {{"loss", value}});
            if (step % 2 == 0) log.log(step, {{"<a,\"b\">", value}});
        }
    };
    metrics log = open_in(folder);
    train(log, 0, 5, 1);
    log = metrics();
    log = open_in(folder);
    train(log, 3, 7, 2);
    log.allow_rewind();  // a restore within one process
    train(log, 6, 6, 3);
    log = metrics();

    covey_test::process reader({python, std::string(scripts) + "/metrics_tensorboard.py", folder.path()});
    const int status = reader.wait(covey_test::limit(std::chrono::seconds(100)));
    INFO(reader.err());
    REQUIRE(status == 0);
    CHECK(reader.out() == R"(scalars <a,"b"> 0:1 2:1 4:2 6:3
scalars loss 0:1 1:1 2:1 3:2 4:2 5:2 6:3
tensors <a,"b"> 0:1 2:1 4:2 6:3
tensors loss 0:1 1:1 2:1 3:2 4:2 5:2 6:3
names <a,"b"> loss
panels <a,"b"> loss
)");
}

}  // namespace covey_test_metrics
