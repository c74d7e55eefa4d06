// The samples were written by the first release with these formats. Never regenerate them.
#include <cluster/process.hpp>
#include <peerd/jobs/job_log.hpp>
#include <peerd/jobs/job_ranks.hpp>
#include <peerd/records/record_database.hpp>

#include <catch2/catch.hpp>

#include <filesystem>
#include <thread>

namespace covey_test_job_formats {

using namespace covey_test;
using Catch::Contains;

TEST_CASE("a job record of format 1 is read and written") {
    const temporary_directory files;
    peerd::record_database database(files.write("state.db", read_file(COVEY_TESTS_DIR "/peerd/records/samples/state-1.db")), 1);
    std::string value = database.load_records().at("ended/sample").value;
    const peerd::job_record job = peerd::decode_job(value);
    CHECK(job.spec.argv == std::vector<std::string>{"sh", "-c", "echo out; echo err >&2; exit 7"});
    CHECK(job.spec.environment == std::vector<std::string>{"A=b"});
    CHECK(job.spec.priority == -2);
    CHECK(job.spec.needs.custom.at("seats") == 1);
    CHECK(job.phase == peerd::job_phase::failed);
    CHECK(job.exit_code == 7);
    CHECK(job.restarts == 1);
    CHECK(job.shares.at(0).gpus == std::vector<std::string>{"0"});
    const std::string written = peerd::encode_job(job);  // without the variable that repeats its instance
    CHECK(written.at(0) == 3);
    CHECK(peerd::encode_job(peerd::decode_job(written)) == written);

    CHECK_THROWS(peerd::decode_job(value.substr(0, value.size() - 1)));
    value[0] = 4;
    CHECK_THROWS_WITH(peerd::decode_job(value), Contains("newer peerd"));
}

TEST_CASE("the phrases that store the kind of a job's reason stay the same") {
    using peerd::reason_kind;
    peerd::job_record job;
    const auto check_phrase = [&job](reason_kind kind, const std::string& phrase) {
        job.reason = phrase + "x";
        CHECK(peerd::kind_of_reason(job) == kind);
        CHECK(peerd::make_reason(kind, "x") == job.reason);
    };
    check_phrase(reason_kind::waits_for_node, "waits for a node of type ");
    check_phrase(reason_kind::fits_nowhere, "the daemons cannot run ");
    check_phrase(reason_kind::cannot_start, "cannot start on ");
    check_phrase(reason_kind::held, "is held ");
    check_phrase(reason_kind::slow_start, "waits for its start on ");
    check_phrase(reason_kind::awaited_failed, "it did not start, because job ");
    check_phrase(reason_kind::behind_job, "waits behind job ");
    CHECK_FALSE(peerd::waits_for_apps(job));
    job.reason = "waits for capacity for 1 peer with cpus=4, which apps hold";
    CHECK(peerd::kind_of_reason(job) == reason_kind::other);
    CHECK(peerd::waits_for_apps(job));
}

TEST_CASE("a job record of format 2, which has ranks, is read and written") {
    const std::string value = read_file(COVEY_TESTS_DIR "/peerd/jobs/samples/job-2");
    const peerd::job_record job = peerd::decode_job(value);
    CHECK(peerd::rank_range_of(job.spec).min == 2);
    CHECK(peerd::rank_range_of(job.spec).max == 3);
    CHECK(job.spec.peers == 3);
    REQUIRE(peerd::find_finished_share(job.spec, job.shares.at(0)) != nullptr);
    CHECK_THAT(*peerd::find_finished_share(job.spec, job.shares.at(0)), Contains("127.0.0.1:2"));
    CHECK(peerd::find_finished_share(job.spec, job.shares.at(1)) == nullptr);
    CHECK(value.at(0) == 2);
    const std::string written = peerd::encode_job(job);  // without the variable that repeats its instance
    CHECK(written.at(0) == 3);
    CHECK(peerd::encode_job(peerd::decode_job(written)) == written);
}

TEST_CASE("settings have the wire type and the keys that are stored") {
    CHECK(covey::wire::type_schema<peerd::job_settings>() == covey::wire::type_schema<std::map<std::string, std::string>>());
    const peerd::job_extras stored{{"ranks", "2:4"},
                                   {"time_limit", "60"},
                                   {"stop_grace", "0"},
                                   {"commit_every", "5"},
                                   {"volume//data", "v"},
                                   {"secrets", "A B "},
                                   {"schedule/setbacks", "1"},
                                   {"app/version", "7"},
                                   {"app/build", "2"},
                                   {"app/rollout", "0"},
                                   {"app/ready_limit", "60"},
                                   {"app/health_timeout", "30"},
                                   {"app/drain_timeout", "9"},
                                   {"app/health", ""},
                                   {"app/avoid", "3"},
                                   {"app/local", "1"},
                                   {"app/crowded", "1"},
                                   {"history/instance", "12-ab"},
                                   {"history/storage", "/s"},
                                   {"history/left-storage", "d"},
                                   {"history/daemon/5", "e"},
                                   {"refusals", "2"},
                                   {"refused/5", "1000"},
                                   {"withdrawn", "why"},
                                   {"ranks/first-failure", "how"},
                                   {"ranks/finished/0", "a:1"},
                                   {"max_peers", "ten"},
                                   {"of a later version", "kept"}};
    const peerd::job_settings settings = peerd::decode_settings(stored);
    CHECK(settings.unknown == peerd::job_extras{{"max_peers", "ten"}, {"of a later version", "kept"}});
    CHECK(settings.secrets == std::vector<std::string>{"A", "B"});
    CHECK(settings.history.first_log_segment() == 12);
    CHECK(peerd::encode_settings(settings) == stored);
}

TEST_CASE("a job log of format 1 is read, and so is every prefix of it") {
    const temporary_directory files;
    const std::string bytes = read_file(COVEY_TESTS_DIR "/peerd/jobs/samples/log-1");
    std::vector<peerd::log_piece> pieces;
    peerd::log_cursor cursor;
    for (std::size_t size = 0; size <= bytes.size(); ++size) {
        files.write("job/1", bytes.substr(0, size));
        const peerd::log_page page = peerd::read_job_log(files.path(), "job", cursor);
        pieces.insert(pieces.end(), page.pieces.begin(), page.pieces.end());
        cursor = page.next;
    }
    REQUIRE(pieces.size() == 2);
    CHECK(pieces[0].text == "out\n");
    CHECK(pieces[1].text == "err\n");
    CHECK(pieces[1].is_error);
    files.write("job/2", "covey-log 2\n");
    CHECK_THROWS_WITH(peerd::read_job_log(files.path(), "job", cursor), Contains("newer peerd"));
}

TEST_CASE("a job log keeps only its first and its latest output") {
    const temporary_directory files;
    peerd::job_log_writer log(files.path(), "job");
    for (std::int64_t i = 0; i < 1000; ++i) log.append({i, 0, false, std::string(16384, 'x')});
    std::vector<std::int64_t> times;
    for (peerd::log_page page = peerd::read_job_log(files.path(), "job", {}); !page.pieces.empty();
         page = peerd::read_job_log(files.path(), "job", page.next)) {
        for (const peerd::log_piece& piece : page.pieces) {
            if (!piece.text.empty()) times.push_back(piece.time_ms);
        }
    }
    REQUIRE(times.size() > 448);
    CHECK(times.size() <= 512);
    CHECK(times[63] == 63);
    CHECK(times[64] + static_cast<std::int64_t>(times.size() - 64) == 1000);
}

TEST_CASE("jobs that print nothing do not displace the logs of others") {
    const temporary_directory files;
    peerd::job_log_writer(files.path(), "first").append({1, 0, false, "text"});
    for (int i = 0; i < 300; ++i) const peerd::job_log_writer silent(files.path(), "silent-" + std::to_string(i));
    CHECK(peerd::read_job_log(files.path(), "first", {}).pieces.size() == 1);
    CHECK(std::distance(std::filesystem::directory_iterator(files.path()), {}) == 256);
}

TEST_CASE("a job's first output survives the start of other jobs") {
    const temporary_directory files;
    for (int i = 0; i < 256; ++i) peerd::job_log_writer(files.path(), "old-" + std::to_string(i)).append({1, 0, false, "text"});
    const auto run_jobs = [&files](int first) {
        for (int i = first; i < 100; i += 2) {
            peerd::job_log_writer log(files.path(), std::to_string(i));
            std::this_thread::sleep_for(std::chrono::microseconds(20 * i));
            log.append({1, 0, false, "text"});
        }
    };
    std::thread others(run_jobs, 1);
    run_jobs(0);
    others.join();
    for (int i = 0; i < 100; ++i) CHECK(peerd::read_job_log(files.path(), std::to_string(i), {}).pieces.size() == 1);
}

}  // namespace covey_test_job_formats
