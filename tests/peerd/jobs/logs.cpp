// What a reader gets from a job's log: whole lines, and a line for each gap.
#include <cluster/process.hpp>
#include <peerd/hosting/host_faults.hpp>
#include <peerd/jobs/log_lines.hpp>

#include <covey/core/random.hpp>

#include <catch2/catch.hpp>

#include <csignal>
#include <filesystem>
#include <sstream>

#include <sys/resource.h>

namespace covey_test_job_logs {

using namespace peerd;
using Catch::Contains;

constexpr std::uint64_t instance = 1'800'000'000'000;
constexpr const char* gap = "peerd: output may be missing here";

struct one_log {
    job_log_writer start(std::uint64_t of = instance) { return job_log_writer(files.path(), "job", {of, ++token, true}); }
    /// Reads on from where it has stopped.
    void read() {
        for (bool has_more = true; has_more;) {
            const log_page page = read_job_log(files.path(), "job", cursor);
            cursor = page.next;
            has_more = !page.pieces.empty();
            for (const log_piece& piece : lines.add(page)) text += piece.text;
        }
    }
    std::string read_to_end() {
        read();
        for (const log_piece& piece : lines.finish(true)) text += piece.text;
        return text;
    }

    covey_test::temporary_directory files;
    std::uint64_t token = instance;
    log_lines lines{instance};
    log_cursor cursor;
    std::string text;
};

TEST_CASE_METHOD(one_log, "a slow reader gets only whole lines, and a mark wherever some are missing") {
    const auto seed = GENERATE(range<std::uint64_t>(1, 5));
    CAPTURE(seed);
    covey::random_source dice(seed);
    const auto line_of = [](std::uint32_t peer, std::uint64_t number) {
        return std::to_string(peer) + " " + std::to_string(number) + " " + std::string(number % 900, 'x') + ".";
    };
    job_log_writer log = start();
    std::string unwritten[3];
    std::uint64_t count[3] = {};
    for (int i = 0; i < 3000; ++i) {
        const auto peer = static_cast<std::uint32_t>(dice.below(3));
        const std::size_t bytes = 1 + dice.below(16'000);
        while (unwritten[peer].size() < bytes) unwritten[peer] += line_of(peer, count[peer]++) + "\n";
        log.append({i, peer, false, unwritten[peer].substr(0, bytes)});
        unwritten[peer].erase(0, bytes);
        if (dice.chance(seed == 1 ? 0.05 : 0.0007)) read();
    }
    for (std::uint32_t peer = 0; peer < 3; ++peer) log.append({3000, peer, false, unwritten[peer]});
    log.finish(false);

    std::istringstream all(read_to_end());
    std::uint64_t next[3] = {}, gaps = 0, gaps_seen[3] = {};
    for (std::string line; std::getline(all, line);) {
        gaps += line.starts_with(gap) ? 1 : 0;
        if (line.starts_with(gap)) continue;
        const auto peer = static_cast<std::uint32_t>(line.at(0) - '0');
        const std::uint64_t number = std::stoull(line.substr(2));
        if (peer > 2 || line != line_of(peer, number)) FAIL("a spliced line: " << line);
        if (std::exchange(gaps_seen[peer], gaps) == gaps && number != next[peer]) FAIL("an unmarked gap before " << line);
        next[peer] = number + 1;
    }
    CHECK(std::equal(next, next + 3, count));
    CHECK((gaps == 0) == (seed == 1));
}

TEST_CASE_METHOD(one_log, "an exact reader gets no newline that the daemon has added") {
    const std::string sample = covey_test::read_file(COVEY_TESTS_DIR "/peerd/jobs/samples/log-1-added-newline");
    {
        job_log_writer log = start();
        log.append({5, 0, false, std::string("ab\0", 3)});
        log.end_lines(0, 6);
        log.append({7, 0, false, "c"});
        log.end_lines(0, 8);
        log.finish(false);
    }
    CHECK(covey_test::read_file(files.file("job/" + std::to_string(instance))) == sample);
    const bool is_exact = GENERATE(false, true);
    lines = log_lines(instance, is_exact);
    CHECK(read_to_end() == (is_exact ? std::string("ab\0c", 4) : std::string("ab\0\nc\n", 6)));
}

TEST_CASE_METHOD(one_log, "a crash loop keeps its first error") {
    for (int i = 0; i < 100; ++i) {
        job_log_writer log = start();
        for (int piece = 0; i == 0 && piece < 100; ++piece) log.append({1, 0, false, std::string(40'000, 'x') + "\n"});
        log.append({1, 0, true, "error " + std::to_string(i)});
        log.end_lines(0, 1);
        log.finish(true);
    }
    const std::string end = read_to_end().substr(text.rfind('x'));
    CHECK_THAT(end, Contains(std::string("\nerror 0\n") + gap) && Catch::EndsWith("\nerror 98\nerror 99\n"));
    CHECK(log_segments(files.file("job")).size() == 64);
}

TEST_CASE_METHOD(one_log, "a start that was lost with its daemon is marked, and not joined with the next") {
    start().append({1, 0, false, "first"});
    start().append({2, 0, false, "second\n"});
    CHECK_THAT(read_to_end(), Catch::StartsWith(std::string("first\n") + gap) && Contains(std::string("\nsecond\n") + gap));
}

TEST_CASE_METHOD(one_log, "output that cannot be written is marked") {
    job_log_writer log = start();
    log.append({1, 0, false, "one\ntw"});
    rlimit usual{};
    REQUIRE(getrlimit(RLIMIT_FSIZE, &usual) == 0);
    const rlimit small{200, usual.rlim_max};
    const auto handler = std::signal(SIGXFSZ, SIG_IGN);
    setrlimit(RLIMIT_FSIZE, &small);
    log.append({2, 0, false, "o\n" + std::string(300, 'x')});
    setrlimit(RLIMIT_FSIZE, &usual);
    static_cast<void>(std::signal(SIGXFSZ, handler));
    log.append({3, 0, false, "xx\nfour\n"});
    log.finish(false);
    CHECK(read_to_end() == std::string("one\n") + gap + ": the daemon was lost, or could not write to its disk\nfour\n");
}

TEST_CASE_METHOD(one_log, "a log belongs to one job, not to its ID") {
    start(GENERATE(std::uint64_t{0}, instance - 5000)).append({1, 0, false, "earlier\n"});
    read();
    job_log_writer log = start();
    log.append({2, 0, false, "later\n"});
    log.finish(false);
    CHECK(read_to_end() == "later\n");
}

TEST_CASE_METHOD(one_log, "a running job keeps its log while others come and go") {
    {
        job_log_writer log = start();
        log.append({1, 0, false, "first\n"});
        std::filesystem::last_write_time(files.file("job/" + std::to_string(instance)), {});
        for (int i = 0; i < 300; ++i) job_log_writer(files.path(), std::to_string(i)).append({1, 0, false, "text"});
    }
    const job_log_writer first_after_restart(files.path(), "other");
    CHECK_THAT(read_to_end(), Catch::StartsWith("first\n"));
    CHECK(std::distance(std::filesystem::directory_iterator(files.path()), {}) == 256);
}

TEST_CASE("faults of a machine are told from those of a job") {
    const covey_test::temporary_directory files;
    CHECK(find_disk_fault(files.path(), true).empty());
    CHECK(std::filesystem::is_empty(files.path()));
    CHECK_THAT(find_disk_fault(files.file("gone"), false), Contains("No such file"));
    CHECK(is_host_fault(std::system_error(ENOSPC, std::generic_category(), "cannot write")));
    CHECK_FALSE(is_host_fault(std::runtime_error("./No space left on device: Exec format error")));
}

}  // namespace covey_test_job_logs
