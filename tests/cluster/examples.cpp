// The example programs, alone and as jobs, and the main promise: a peer killed in the middle changes no count.
#include <cluster/process.hpp>
#include <support/skip.hpp>

#include <covey/core/config.hpp>
#include <covey/core/random.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <filesystem>
#include <sstream>
#include <string>
#include <thread>
#include <vector>

#include <sys/stat.h>
#include <unistd.h>

namespace covey_test_cluster_examples {  // so that test files can be compiled together

using namespace covey_test;
using namespace std::chrono_literals;

namespace {

/// Files of pseudo-random words, `bytes` in all, in some directories.
void write_tree(const temporary_directory& directory, std::size_t files, std::size_t bytes) {
    covey::random_source random(7);
    std::vector<std::string> vocabulary;
    for (int i = 0; i < 3000; ++i) {
        std::string word;
        for (std::uint64_t n = 1 + random.below(10); n > 0; --n)
            word += static_cast<char>((random.chance(0.1) ? 'A' : 'a') + random.below(26));
        vocabulary.push_back(word);
    }
    for (std::size_t i = 0; i < files; ++i) {
        std::string text;
        while (text.size() < bytes / files) {
            text += vocabulary[random.below(vocabulary.size())];
            text += " \n.,'-_0"[random.below(8)];
        }
        directory.write("d" + std::to_string(i % 7) + "/f" + std::to_string(i), text);
    }
}

std::string serial_counts(const std::string& tree, const std::string& out) {
    process p({program("wordcount"), "--serial", "--counts", out, tree});
    REQUIRE(p.wait(120s) == 0);
    return read_file(out);
}

int percent_in(const std::string& file) {
    const std::string text = read_file(file);
    return text.empty() ? 0 : std::stoi(text);
}

/// "name pid role id" lines.
std::vector<pid_t> pids_in(const std::string& file) {
    std::istringstream lines(read_file(file));
    std::vector<pid_t> pids;
    std::string name;
    std::string rest;
    for (pid_t pid = 0; lines >> name >> pid && std::getline(lines, rest);) pids.push_back(pid);
    return pids;
}

}  // namespace

TEST_CASE("hello alone is one peer, under peerd run several") {
    process alone({program("hello")});
    CHECK(alone.wait() == 0);
    CHECK(alone.out().starts_with("hello from "));
    CHECK(alone.err().empty());
    process job = peerd({"run", "-n", "3", program("hello")});
    CHECK(job.wait(40s) == 0);
    for (const char* name : {"hello-0", "hello-1", "hello-2"}) CHECK(has(job.out(), std::string("hello from ") + name + ","));
}

TEST_CASE("wordcount counts runs of letters without case, and nothing else") {
    temporary_directory directory;
    directory.write("tree/a.txt", "Don't stop. STOP!\nstop42stop \xc3\xa4x");
    directory.write("tree/empty", "");
    directory.write("tree/deep/er/b", std::string("x\0X y", 5));
    directory.write("outside", "never counted");
    std::filesystem::create_symlink(directory.file("outside"), directory.file("tree/link"));
    std::filesystem::create_directory_symlink(directory.path(), directory.file("tree/loop"));
    const std::string expected = "don\t1\nstop\t4\nt\t1\nx\t3\ny\t1\n";
    CHECK(serial_counts(directory.file("tree"), directory.file("serial")) == expected);

    process p({program("wordcount"), "--counts", directory.file("mesh"), "--top", "2", directory.file("tree")});
    CHECK(p.wait() == 0);
    CHECK(read_file(directory.file("mesh")) == expected);
    INFO(p.out());
    CHECK(has(p.out(), "3 files, 37 bytes, 10 words, 5 different"));
    CHECK(has(p.out(), "4  stop\n3  x\n"));
    CHECK(!has(p.out(), "1  don"));
}

TEST_CASE("words are not cut at the ends of what is read at once") {
    temporary_directory directory;
    std::string text;
    while (text.size() < 300'000) text += "seventeenletters ";
    directory.write("tree/long", text + std::string(100'000, 'z'));
    CHECK(serial_counts(directory.file("tree"), directory.file("serial")) ==
          "seventeenletters\t" + std::to_string(text.size() / 17) + "\n" + std::string(65'536, 'z') + "\t1\n");
}

TEST_CASE("wordcount on four processes gives the counts of one alone") {
    temporary_directory directory;
    write_tree(directory, 200, 4'000'000);
    std::filesystem::create_directory(directory.file("out"));
    temporary_directory out;
    const std::string serial = serial_counts(directory.path(), out.file("serial"));
    process job({program("peerd"), "run", "-n", "4", program("wordcount"), "--counts", out.file("counts"), "--pids", out.file("pids"),
                 "--progress-file", out.file("progress"), directory.path()});
    CHECK(job.wait(60s) == 0);
    CHECK(read_file(out.file("counts")) == serial);
    CHECK(pids_in(out.file("pids")).size() == 4);
    CHECK(percent_in(out.file("progress")) == 100);
    INFO(job.out());
    CHECK(has(job.out(), "wordcount-0"));
    CHECK(has(job.out(), "share"));
}

TEST_CASE("wordcount with a peer killed in the middle gives the counts of one alone") {
    temporary_directory directory;
    write_tree(directory, 400, COVEY_SANITIZED ? 8'000'000 : 24'000'000);
    temporary_directory out;
    const std::string serial = serial_counts(directory.path(), out.file("serial"));
    process job({program("peerd"), "run", "-n", "4", "--threads", "1", program("wordcount"), "--counts", out.file("counts"), "--pids",
                 out.file("pids"), "--progress-file", out.file("progress"), directory.path()});
    job.expect("counting ", 40s);
    // The file appears when it is complete, and counting begins. A peer that is stopped holds what it was given, so that the
    // job cannot end before the kill.
    const auto until = std::chrono::steady_clock::now() + limit(20s);
    std::vector<pid_t> pids;
    while (pids.size() != 4) {
        pids = pids_in(out.file("pids"));
        if (std::chrono::steady_clock::now() >= until) FAIL("the job did not get so far in time");
        std::this_thread::yield();
    }
    REQUIRE(kill(pids[3], SIGSTOP) == 0);
    while (percent_in(out.file("progress")) < 20) {
        if (std::chrono::steady_clock::now() >= until) FAIL("the job did not get so far in time");
        std::this_thread::yield();
    }
    REQUIRE(kill(pids[3], SIGKILL) == 0);
    CHECK(percent_in(out.file("progress")) < 100);
    CHECK(job.wait(60s) == 0);
    INFO(job.err());
    CHECK(has(job.err(), "(pid " + std::to_string(pids[3]) + ") was lost: signal 9"));
    CHECK(read_file(out.file("counts")) == serial);
}

TEST_CASE("an unbalanced tree is counted right on several processes, also when one is killed and another comes", "[busy]") {
    // The counts that are published with the benchmark.
    const auto count = [](std::vector<std::string> argv, std::vector<std::string> flags) {
        argv.push_back(program("uts"));
        argv.insert(argv.end(), flags.begin(), flags.end());
        process p(std::move(argv));
        const int status = p.wait(60s);
        INFO(p.err());
        REQUIRE(status == 0);
        return p.expect("nodes ");
    };
    const std::vector<std::string> job{program("peerd"), "run", "-n", "4", "--threads", "1"};
    CHECK_THAT(count(job, {}), Catch::StartsWith("4130071 depth 10 "));
    const std::vector<std::string> t3{"-t", "0", "-b", "2000", "-q", "0.124875", "-m", "8", "-r", "42"};
    CHECK_THAT(count({}, t3), Catch::StartsWith("4112897 depth 1572 "));
    CHECK_THAT(count(job, t3), Catch::StartsWith("4112897 depth 1572 "));

    const std::vector<std::string> tree{"-r", "29", "-d", COVEY_SANITIZED ? "11" : "12"};
    std::vector<std::string> serial = tree;
    serial.push_back("--serial");
    const std::string right = count({}, serial);
    const std::string all = right.substr(0, right.find(" seconds"));
    const std::uint64_t nodes = std::stoull(right);

    const std::string seed = "127.0.0.1:" + std::to_string(free_port());
    std::vector<std::string> argv{program("uts"), "--progress", "--covey-bind", seed, "--covey-threads", "1"};
    argv.insert(argv.end(), tree.begin(), tree.end());
    const auto serve = [&seed] {
        return process({program("uts"), "--covey-serve", "--covey-join", seed, "--covey-threads", "1", "--covey-name", "served"});
    };
    process main_one(argv, {.environment = {"COVEY_PEERS=3"}});
    process first = serve();
    process second = serve();
    const auto wait_for = [&](double part) {
        while (std::stod(main_one.expect("visited ", 30s)) < part * static_cast<double>(nodes)) {}
    };
    wait_for(0.3);
    first.signal(SIGKILL);
    wait_for(0.5);
    process late = serve();
    CHECK(main_one.wait(60s) == 0);
    CHECK_THAT(main_one.out(), Catch::Contains("nodes " + all + " "));
    INFO(main_one.out());
    CHECK(second.wait() == 0);
    CHECK(late.wait() == 0);
}

TEST_CASE("wordcount names a file that it cannot read and counts the rest") {
    temporary_directory directory;
    directory.write("tree/good", "one two two");
    const std::string bad = directory.write("tree/bad", "three");
    REQUIRE(chmod(bad.c_str(), 0) == 0);
    const bool serial = GENERATE(false, true);
    std::vector<std::string> argv{program("wordcount"), "--counts", directory.file("counts"), directory.file("tree")};
    if (serial) argv.push_back("--serial");
    process p(argv, {{}, true});
    CHECK(p.wait() == 0);
    if (read_file(directory.file("counts")) == "one\t1\nthree\t1\ntwo\t2\n" && geteuid() == 0) {
        skip("this machine's root reads every file, and cannot give that up");
        return;
    }
    CHECK(read_file(directory.file("counts")) == "one\t1\ntwo\t2\n");
    CHECK(has(p.err(), bad + ": Permission denied"));
    CHECK(has(p.err(), "1 could not be read"));
}

TEST_CASE("kmeans finds the same clusters on one peer and on three") {
    const temporary_directory directory;
    const auto after_first_line = [](const std::string& text) { return text.substr(text.find('\n')); };
    process alone({program("kmeans"), "100000", "6", directory.file("one.svg")});
    REQUIRE(alone.wait(60s) == 0);
    CHECK(has(alone.out(), "6 clusters on 1 peers"));
    process job = peerd({"run", "-n", "3", program("kmeans"), "100000", "6", directory.file("three.svg")});
    REQUIRE(job.wait(60s) == 0);
    CHECK(has(job.out(), "6 clusters on 3 peers"));
    CHECK(has(job.out(), "a speed-up of "));
    CHECK(has(job.out(), "none more than 0.00"));
    CHECK(after_first_line(job.out()) == after_first_line(alone.out()));
    CHECK(read_file(directory.file("one.svg")) == read_file(directory.file("three.svg")));
}

TEST_CASE("bigfile is read once, and all see the same lines") {
    const temporary_directory directory;
    std::string text;
    for (int i = 0; i < 123'456; ++i) text += "line " + std::to_string(i) + "\n";
    process job = peerd({"run", "-n", "3", program("bigfile"), directory.write("file", text)});
    REQUIRE(job.wait(60s) == 0);
    for (const char* name : {"bigfile-0", "bigfile-1", "bigfile-2"}) CHECK(has(job.out(), name));
    const std::string& out = job.out();
    std::size_t agree = 0;
    for (std::size_t at = 0; (at = out.find("123456 lines;", at)) != std::string::npos; ++at) ++agree;
    CHECK(agree == 3);
    process none({program("bigfile"), directory.file("missing")});
    CHECK(none.wait() == 1);
    CHECK(has(none.err(), "missing: No such file"));
}

TEST_CASE("wordcount refuses what it cannot count, in one line") {
    temporary_directory directory;
    const std::string missing = directory.file("missing");
    const std::string file = directory.write("file", "text");
    struct {
        std::vector<std::string> arguments;
        std::string about;
    } const cases[] = {
        {{missing}, missing + ": no such directory"},
        {{"--serial", missing}, missing + ": no such directory"},
        {{file}, file + ": not a directory"},
        {{}, "no directory"},
        {{"--top", "few", directory.path()}, "--top needs a number"},
        {{"--nonsense", directory.path()}, "--nonsense"},
    };
    for (const auto& c : cases) {
        std::vector<std::string> argv{program("wordcount")};
        argv.insert(argv.end(), c.arguments.begin(), c.arguments.end());
        process p(argv);
        CHECK(p.wait() == 1);
        INFO(p.err());
        CHECK(p.err().starts_with("wordcount: "));
        CHECK(has(p.err(), c.about));
        CHECK(std::count(p.err().begin(), p.err().end(), '\n') == 1);
    }
    process job = peerd({"run", "-n", "3", program("wordcount"), missing});
    CHECK(job.wait(40s) == 1);
    CHECK(has(job.err(), "no such directory"));
}

TEST_CASE("mandelbrot draws the same picture whoever computes it, but for the colours") {
    temporary_directory directory;
    const std::string picture = directory.file("m.ppm");
    process job = peerd({"run", "-n", "3", program("mandelbrot"), "--size", "200x130", "--iterations", "100", "-o", picture});
    CHECK(job.wait(40s) == 0);
    INFO(job.out());
    CHECK(has(job.out(), "12 tiles"));
    const std::string ppm = read_file(picture);
    const std::string header = "P6\n200 130\n255\n";
    REQUIRE(ppm.starts_with(header));
    CHECK(ppm.size() == header.size() + 200 * 130 * 3);

    // What is inside the set is dark, whatever its hue: the centre is, the corner is not.
    const auto brightness = [&](std::size_t x, std::size_t y) {
        const std::size_t at = header.size() + (y * 200 + x) * 3;
        return static_cast<unsigned char>(ppm[at]) + static_cast<unsigned char>(ppm[at + 1]) + static_cast<unsigned char>(ppm[at + 2]);
    };
    CHECK(brightness(100, 65) < 60);
    CHECK(brightness(0, 0) > 60);

    process wrong({program("mandelbrot"), "--size", "0x10"});
    CHECK(wrong.wait() == 1);
    CHECK(has(wrong.err(), "--size"));
}

TEST_CASE("data_parallel learns the same on four processes as on one, also when one of them is killed") {
    temporary_directory directory;
    const auto losses = [&](const std::string& name, std::vector<std::string> argv) {
        argv.insert(argv.end(),
                    {program("data_parallel"), "--steps", "200", "--losses", directory.file(name), "-o", directory.file("curve.svg")});
        return argv;
    };
    process alone(losses("alone", {}));
    CHECK(alone.wait(60s) == 0);
    process together(losses("together", {program("peerd"), "run", "-n", "4"}));
    CHECK(together.wait(60s) == 0);
    std::vector<std::string> argv = losses("fewer", {program("peerd"), "run", "--max-restarts", "0", "-n", "4"});
    argv.insert(argv.end(), {"--kill", "100"});
    process fewer(argv);
    CHECK(fewer.wait(60s) == 0);
    INFO(fewer.out() << fewer.err());
    CHECK(has(fewer.err(), "was lost: signal 9"));
    CHECK(has(fewer.out(), "from step 91 on 3 peers"));  // on from what was committed last

    const std::string one = read_file(directory.file("alone"));
    CHECK(std::count(one.begin(), one.end(), '\n') == 200);
    CHECK(read_file(directory.file("together")) == one);  // to the last bit
    CHECK(read_file(directory.file("fewer")) == one);
    CHECK(read_file(directory.file("curve.svg")).ends_with("</svg>\n"));
}

TEST_CASE("data_parallel learns the same while one of four processes is killed and two others come") {
    temporary_directory directory;
    const auto training = [&](const std::string& name, std::vector<std::string> more) {
        std::vector<std::string> argv{
            program("data_parallel"),   "--steps", "100", "--points", "200", "--losses", directory.file(name), "-o",
            directory.file("curve.svg")};
        argv.insert(argv.end(), more.begin(), more.end());
        return argv;
    };
    process alone(training("alone", {}));
    CHECK(alone.wait(60s) == 0);

    const std::string address = "127.0.0.1:" + std::to_string(free_port());
    const auto serve = [&address] {
        return process({program("data_parallel"), "--covey-serve", "--covey-join", address, "--covey-threads", "1"});
    };
    process main_one(training("together", {"--kill", "35", "--grow", "5", "--covey-bind", address, "--covey-threads", "1"}),
                     {.environment = {"COVEY_PEERS=4"}});
    std::vector<process> others;
    for (int i = 0; i < 3; ++i) others.push_back(serve());
    // Now there are three, and the second half waits for two more.
    main_one.expect_error("on from step 30 with 3 peers", 60s);
    for (int i = 0; i < 2; ++i) others.push_back(serve());
    CHECK(main_one.wait(60s) == 0);
    INFO(main_one.out() << main_one.err());
    CHECK(has(main_one.out(), "from step 31 on 3 peers"));
    CHECK(has(main_one.out(), " on 5 peers"));
    CHECK(read_file(directory.file("together")) == read_file(directory.file("alone")));  // to the last bit
    int killed = 0;
    for (process& each : others) killed += each.wait(60s) == 128 + SIGKILL;
    CHECK(killed == 1);
}

TEST_CASE("a chat goes on when the peer of its room is killed, and each line is seen once") {
    constexpr int lines = COVEY_SANITIZED ? 200 : 1000;
    const std::string address = "127.0.0.1:" + std::to_string(free_port());
    process host({program("chat"), "lobby", "host", "--here", "--covey-bind", address});
    host.expect("you are in the room lobby");
    std::vector<process> people;
    for (const char* const name : {"anna", "ben", "cleo"}) {
        people.emplace_back(std::vector<std::string>{program("chat"), "lobby", name, "--people", "4", "--say", std::to_string(lines),
                                                     "--hear", std::to_string(3 * lines), "--covey-join", address});
    }
    process names = peerd({"names", "--address", address});
    CHECK(names.wait() == 0);
    INFO(names.out() << names.err());
    CHECK(has(names.out(), "lobby"));
    CHECK(has(names.out(), "room"));
    // Somewhere in the middle.
    people[0].expect("anna: " + std::to_string(lines / 3), 60s);
    host.signal(SIGKILL);
    CHECK(host.wait() == 128 + SIGKILL);
    for (process& each : people) {
        const int code = each.wait(120s);
        INFO(each.err());
        REQUIRE(code == 0);
        // Each line of each, once and in order.
        for (const std::string name : {"anna", "ben", "cleo"}) {
            std::istringstream all(each.out());
            int next = 0;
            for (std::string line; std::getline(all, line);) {
                if (!line.starts_with(name + ": ") || line.find_first_not_of("0123456789", name.size() + 2) != std::string::npos) continue;
                const int number = std::stoi(line.substr(name.size() + 2));
                CHECK(number == next);
                next = number + 1;
            }
            CHECK(next == lines);
        }
        CHECK(has(each.out(), "longest silence: "));
    }
}

TEST_CASE("workers of a parameter server bring its loss down") {
    process alone({program("parameter_server")});
    CHECK(alone.wait(60s) == 0);
    process job = peerd({"run", "-n", "3", program("parameter_server")});
    CHECK(job.wait(60s) == 0);
}

TEST_CASE("workers that load new weights while they serve never mix two versions") {
    const std::string links = GENERATE("memory", "network");
    process job = peerd({"run", "-n", "3", "env", "COVEY_LINKS=" + links, program("weights")});
    CHECK(job.wait(60s) == 0);
    CHECK(has(job.out(), "version 5 is on 4 workers"));
    CHECK(has(job.out(), " 0 with mixed weights"));
}

}  // namespace covey_test_cluster_examples
