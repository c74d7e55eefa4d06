// A study's file, its report and its table.
#include "support.hpp"

#include <covey/tune/detail/table.hpp>

#include <sqlite3.h>

namespace covey_test_tune_files {

using namespace covey_test_tune;

const std::string hostile = "<script>'\"&\x1b[2J\n\xc2\x9b'); DROP TABLE trials; --";

void execute(const std::string& path, const std::string& sql) {
    sqlite3* file = nullptr;
    sqlite3_open(path.c_str(), &file);
    const int status = sqlite3_exec(file, sql.c_str(), nullptr, nullptr, nullptr);
    sqlite3_close(file);
    REQUIRE(status == SQLITE_OK);
}

/// Adds a complete trial and a failed one.
void add_hostile_trials(study& to, const std::vector<double>& values) {
    for (const bool fails : {false, true}) {
        const attempt_id attempt = start(to);
        to.suggest(attempt, hostile, choice_of({hostile.c_str(), "</svg><script>"}));
        to.suggest(attempt, "x", {distribution::type::uniform, 0, 1, {}, 0.25});
        to.report(attempt, {0, std::nan("")});
        to.report(attempt, {5, 1});
        to.end(attempt, fails ? outcome{outcome::type::failed, {}, hostile} : outcome{outcome::type::returned, values});
    }
}

TEST_CASE("a study's file keeps any text and NaN", "[tune]") {
    const temporary_directory folder;
    const std::string path = folder.file("a?mode=memory#'.db");
    std::optional<saved_study> running(std::in_place, tune::options(), path);
    add_hostile_trials(**running, {-1e300});
    running->save();
    const std::vector<trial_record> expected = records(**running);
    running.reset();
    const tune::results found = tune::results::load(path);
    CHECK(summaries(found.trials()) == summaries(expected));
    CHECK(found.trials()[1].error == hostile);
    CHECK(found.trials()[1].parameters == expected[1].parameters);
    CHECK(count_files(folder.path()) == 1);
}

TEST_CASE("a file that cannot be resumed is refused and left unchanged", "[tune]") {
    const temporary_directory folder;
    const std::string path = folder.file("study");
    {
        saved_study running({}, path);
        add_hostile_trials(*running, {1});
        running.save();
        CHECK_THROWS_WITH(saved_study({}, path), Contains("is in use"));
        CHECK(summaries(tune::results::load(path).trials()) == summaries(records(*running)));
    }
    const auto refuses = [](const tune::options& how, const std::string& file, const std::string& message) {
        const std::string before = read_file(file);
        CHECK_THROWS_WITH(saved_study(how, file), Contains(message));
        CHECK((read_file(file) == before));
    };
    refuses({.objectives = tune::maximize}, path, "has the objectives {minimize}, but the options have {maximize}");
    refuses({.objectives = {tune::minimize, tune::minimize}}, path, "{minimize, minimize}");
    refuses({}, folder.write("text", std::string(5000, 'x')), "is not a study");
    execute(folder.file("other"), "CREATE TABLE mine (x)");
    refuses({}, folder.file("other"), "is not a study");
    CHECK_THROWS_AS(saved_study({}, folder.file("absent/study")), tune::study_error);
    CHECK_THROWS_AS(tune::results::load(folder.file("absent")), tune::study_error);

    const std::string intact = read_file(path);
    execute(folder.write("newer", intact), "PRAGMA user_version = 3");
    refuses({}, folder.file("newer"), "format version 3");
    for (const char* damage : {"DELETE FROM trials WHERE trial = 0", "DELETE FROM results", "DELETE FROM alternatives", "DELETE FROM study",
                               "UPDATE parameters SET value = 7", "UPDATE parameters SET low = 3", "UPDATE trials SET state = 'x'",
                               "UPDATE study SET id = '../..'", "UPDATE reports SET trial = -1 WHERE trial = 0"}) {
        CAPTURE(damage);
        execute(folder.write("damaged", intact), damage);
        refuses({}, folder.file("damaged"), "is damaged");
    }
}

TEST_CASE("the report has all plots, and shows users' text as text", "[tune]") {
    study running({.objectives = {tune::minimize, tune::maximize}});
    add_hostile_trials(running, {1, 2});
    const std::string page = tune::results({tune::minimize, tune::maximize}, records(running)).html();
    for (const char* part : {"History", "Learning curves", "Pareto front", ">x<", "&lt;script&gt;&#39;&quot;&amp;"}) CHECK(has(page, part));
    for (const char* part : {"<script", "\x1b", "src=", "href="}) CHECK_FALSE(has(page, part));
    CHECK(has(tune::results().html(), "0 trials"));
}

TEST_CASE("the table fits its width and prints no control characters", "[tune]") {
    study running({});
    add_hostile_trials(running, {0.25});
    start(running);
    const auto contents = tune::detail::table_contents::of(running);
    const std::vector<std::string> lines = tune::detail::format_table(contents, 0);
    REQUIRE(lines.size() == 6);
    CHECK(lines[0] == "1 complete, 0 pruned, 1 failed, 1 running; leading value 0.25");
    CHECK(lines[2].starts_with("0      complete  0.25   5  "));
    CHECK(lines[5] == "trial 1 failed: <script>'\"&?[2J | \?\?'); DROP TABLE trials; --");
    for (const std::string& line : tune::detail::format_table(contents, 30)) CHECK(line.size() <= 30);
}

TEST_CASE("a terminal's table is redrawn in place", "[tune]") {
    const temporary_directory folder;
    std::FILE* const output = std::fopen(folder.file("table").c_str(), "w");
    std::atomic<std::size_t> looks{0};
    {
        const tune::detail::live_table table({.style = covey::progress_style::terminal, .output = output},
                                             [&looks] { return tune::detail::table_contents{.pruned = looks++}; });
        while (looks < 2) std::this_thread::sleep_for(std::chrono::milliseconds(10));
    }
    std::fclose(output);
    CHECK_THAT(read_file(folder.file("table")), Contains("0 complete, 1 pruned, 0 failed, 0 running\n\x1b[2F\x1b[Jtune"));
}

}  // namespace covey_test_tune_files
