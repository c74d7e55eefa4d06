// `peerd submit`, `wait`, `ps`, `logs` and `stop` against real daemons.
#include <peerd/fixture.hpp>

#include <filesystem>
#include <sstream>

namespace covey_test_job_commands {

using namespace covey_test;
using namespace std::chrono_literals;
using Catch::Contains;

/// A shell job that runs `first`, and then waits for a file.
words gated(const std::string& gate, const std::string& first = ":") {
    return {"sh", "-c", first + "; until [ -e \"$0\" ]; do sleep 0.1; done", gate};
}

TEST_CASE_METHOD(state_cluster, "one daemon runs a submitted job once, and remembers it across a restart", "[timeout=300]") {
    add({"--job-lease", "120"});
    CHECK(run(0, "ps").out == "no jobs are running\n");
    const words job{"--id",
                    "a",
                    "--env",
                    "A=b",
                    "sh",
                    "-c",
                    "echo $COVEY_JOB_ID $A $COVEY_JOB_STORAGE; echo ran >> \"$0\"; exit 7",
                    files.file("runs")};
    const finished first = run(0, "submit", job);
    INFO(first.err);
    CHECK(first.code == 7);
    CHECK(first.out == "a b " + files.file("storage") + "\n");
    kill(0);
    start(0);
    const finished again = run(0, "submit", job);
    CHECK(again.code == 7);
    CHECK_THAT(again.err, Contains("job a has already ended (failed), and this is its old output") && Contains("--resume"));
    CHECK(run(0, "wait", {"a"}).code == 7);
    CHECK(run(0, "logs", {"a"}).out == first.out);
    CHECK(read_file(files.file("runs")) == "ran\n");
    CHECK_THAT(listing(0, "a"), Contains("failed"));
    CHECK_THAT(run(0, "submit", {"--id", "a", "true"}).err, Contains("another program"));

    CHECK_THAT(run(0, "wait", {"b"}).err, Contains("no job b"));
    CHECK(run(0, "submit", {"--id", "../a", "true"}).code == 2);
    CHECK(run(0, "submit", {"--env", "CUDA_VISIBLE_DEVICES=0", "true"}).code == 2);
    CHECK(run(0, "submit", {"./no-such-program"}).code == 127);
    const finished broken = run(0, "submit", {"--max-restarts", "5", "--no-such-option"});
    CHECK(broken.code == 2);
    process second = peerd({"up", "--bind", "127.0.0.1:0", "--key-file", key, "--state-dir", files.file("d0")});
    CHECK(second.wait() == 1);
    CHECK_THAT(second.err(), Contains("another daemon uses it"));

    CHECK(run(0, "submit", {"--", "echo", "--", "--help"}).out == "-- --help\n");
    const std::string script = files.write("crlf.sh", "#!/bin/sh\r\necho hello\r\n");
    std::filesystem::permissions(script, std::filesystem::perms::owner_all);
    CHECK(run(0, "submit", {"--id", "c", script}).code == 127);
    CHECK_THAT(run(0, "logs", {"c"}).err, Contains("interpreter /bin/sh") && Contains("CRLF"));
    CHECK_THAT(listing(0, "c"), Contains("cannot start on d0; its log has the cause") && !Contains("CRLF"));

    const auto duration = [&] {
        const std::string line = listing(0, "c");
        std::istringstream rest(line.substr(line.find('@')));
        std::string submitter, count;
        rest >> submitter >> count;
        return std::stoi(count);
    };
    const int before = duration();
    CHECK(run(0, "submit", {"sleep", "1"}).code == 0);
    CHECK(duration() == before);
}

TEST_CASE("mistakes on the command line are named") {
    const temporary_directory files;
    const std::string key = files.file("key");
    REQUIRE(peerd({"keygen", key}).wait() == 0);
    const std::string script = files.write("bad.sh", "#! /no/such/shell -e\n");
    std::filesystem::permissions(script, std::filesystem::perms::owner_all);
    const words up{"up", "--bind", "127.0.0.1:0", "--state-dir", files.file("state")};
    const std::pair<words, std::string> mistakes[] = {
        {{"deploy", "--lisen", "40115", "--name", "x", "true"}, "unknown option --lisen"},
        {{"submit", "--secret", "COVEY_JOB_ID", "true"}, "the daemon sets COVEY_JOB_ID"},
        {{"deploy", "--name", "x", "--secret", "PORT", "true"}, "the daemon sets PORT"},
        {{"submit", "--env", "=x", "true"}, "needs a name"},
        {{"deploy", "--name", "x", "--env", "=x", "true"}, "needs a name"},
        {{"run", "--env", "=x", "true"}, "needs a name"},
        {{"run", "--", script, "--version"}, "interpreter /no/such/shell of its #! line: No such file"},
        {{"secret", "set", "1A"}, "cannot begin with a digit"},
        {{"logs", "app:echo"}, "peerd app logs echo"},
        {up, "--state-dir needs a key"},
        {up + words{"--key-file", key, "--secrets-key", files.file("nope")}, "peerd: --secrets-key: key file"}};
    for (const auto& each : mistakes) {
        CAPTURE(each.first);
        process command = peerd(each.first);
        CHECK(command.wait(60s) != 0);
        CHECK_THAT(command.err(), Contains(each.second));
    }
}

TEST_CASE_METHOD(state_cluster, "a job's children die with its daemon, and it does not go on in another storage", "[timeout=300]") {
    storage.clear();
    add({"--job-lease", "120"});
    REQUIRE(run(0, "submit", {"-d", "--id", "a", "sh", "-c", "echo $COVEY_JOB_STORAGE; sh -c 'echo pid $$; exec sleep 280'; :"}).code == 0);
    const pid_t grandchild = std::stoi(begin(0, "logs", {"-f", "a"}).expect("pid ", 60s));
    daemons[0].running->signal(SIGKILL);
    CHECK(all_gone({grandchild}, 60s));

    kill(0);
    start(0, {"--storage", files.file("./shared/")});
    CHECK(comes_true([&] { return has(run(0, "logs", {"a"}).out, "/dev/null/is-on-daemon-d0@"); }));
    CHECK(run(0, "stop", {"a"}).code == 0);
    CHECK(run(0, "wait", {"a"}).code == 143);
    kill(0);
    start(0);
    REQUIRE(run(0, "submit", {"-d", "--id", "a", "--resume", "true"}).code == 0);
    CHECK(is_listed(0, "a", "waits for daemons with the --storage that it started with"));

    storage = {"--storage", files.file("shared")};
    add({"--job-lease", "120"});
    CHECK(run(0, "wait", {"a"}).code == 0);
    CHECK(comes_true([&] { return has(run(0, "state").err, "differ in --storage"); }));
}

TEST_CASE_METHOD(state_cluster, "a submitted job restarts with a higher token, unless it is suspended or stopped", "[timeout=300]") {
    add({"--job-lease", "120"});
    const finished failing = run(0, "submit", {"--max-restarts", "1", "sh", "-c", "echo $COVEY_JOB_TOKEN; exit 3"});
    CHECK(failing.code == 3);
    REQUIRE(std::count(failing.out.begin(), failing.out.end(), '\n') == 2);
    CHECK(std::stoull(failing.out) < std::stoull(failing.out.substr(failing.out.find('\n'))));

    const finished suspended = run(0, "submit", {"--id", "s", "--max-restarts", "3", "sh", "-c", "echo once; exit 75"});
    CHECK(suspended.code == 75);
    CHECK(suspended.out == "once\n");
    CHECK(run(0, "submit", {"--id", "s", "--resume", "true"}).code == 0);

    CHECK(run(0, "submit", words{"-d", "--id", "long", "--max-restarts", "3"} + gated(files.file("gate"), "echo pid $$")).out == "long\n");
    process logs = begin(0, "logs", {"-f", "long"});
    logs.expect("pid ", 60s);
    daemons[0].running->signal(SIGTERM);
    CHECK(daemons[0].running->wait(60s) == 0);
    start(0);
    const pid_t pid = std::stoi(logs.expect("pid ", 90s));
    CHECK(run(0, "stop", {"long"}).code == 0);
    CHECK(run(0, "wait", {"long"}).code == 143);
    CHECK_FALSE(is_running(pid));
    CHECK(logs.wait(60s) == 0);
}

TEST_CASE_METHOD(state_cluster, "submitted jobs queue by priority for GPUs, and never share one", "[timeout=300]") {
    add({"--gpus", "2", "--job-lease", "120"});
    const auto submit = [&](const std::string& id, const std::string& priority) {
        const words options{"-d", "--id", id, "--gpus", "1", "--priority", priority};
        REQUIRE(run(0, "submit", options + gated(files.file(id), "echo gpu $CUDA_VISIBLE_DEVICES")).code == 0);
    };
    const auto gpu_of = [&](const std::string& id) { return begin(0, "logs", {"-f", id}).expect("gpu ", 60s); };
    submit("a", "0");
    submit("b", "0");
    const std::string of_a = gpu_of("a");
    const std::string of_b = gpu_of("b");
    CHECK(of_a != of_b);
    submit("low", "-1");
    submit("high", "1");
    CHECK(is_listed(0, "low", "queued: waits behind job high"));
    files.write("b", "");
    CHECK(gpu_of("high") == of_b);
    CHECK(is_listed(0, "low", "queued: waits for capacity"));
    CHECK(run(0, "stop", {"low"}).code == 0);
    CHECK(run(0, "wait", {"low"}).code == 143);
    CHECK(run(0, "submit", {"sh", "-c", "echo \"[$CUDA_VISIBLE_DEVICES]\""}).out == "[]\n");
}

TEST_CASE_METHOD(state_cluster, "a queued job and its program outlive all daemons that first kept them", "[timeout=300]") {
    const words options{"--job-lease", "10", "--replace-after", "3"};
    for (int i = 0; i < 3; ++i) add(options);
    REQUIRE(has_three_voters(0));
    REQUIRE(run(0, "submit", {"-d", "--id", "a", "--where", "late=yes", "sh", "-c", "echo survived"}).code == 0);
    for (std::size_t lost = 0; lost < 3; ++lost) {
        add(options + words{"--join", daemons.back().address});
        kill(lost);
        REQUIRE(has_three_voters(lost + 3));
        const std::string cache = files.file("d" + std::to_string(lost + 3) + "/programs");
        REQUIRE(comes_true([&] {
            const std::filesystem::directory_iterator all(cache);
            return std::any_of(std::filesystem::begin(all), std::filesystem::end(all),
                               [](const auto& file) { return file.path().filename().string().size() == 64; });
        }));
    }
    add(options + words{"--join", daemons.back().address, "--label", "late=yes"});
    CHECK(run(3, "wait", {"a"}).code == 0);
    CHECK_THAT(run(6, "logs", {"a"}).out, Contains("survived\n"));
}

TEST_CASE_METHOD(state_cluster, "a lone survivor refuses jobs until it is told to recover", "[timeout=300]") {
    for (int i = 0; i < 3; ++i) add({});
    REQUIRE(has_three_voters(0));
    REQUIRE(run(0, "submit", {"--id", "a", "false"}).code == 1);
    const std::size_t survivor = leader(0);  // a follower may lack the latest record
    kill((survivor + 1) % 3);
    kill((survivor + 2) % 3);
    CHECK_THAT(run(survivor, "submit", {"--id", "b", "true"}).err, Contains("majority"));
    kill(survivor);
    start(survivor, {"--recover"});
    CHECK_THAT(listing(survivor, "a"), Contains("failed"));
    CHECK(run(survivor, "submit", {"--id", "b", "true"}).code == 0);

    const std::size_t other = (survivor + 1) % 3;
    start(other, {"--recover"});
    CHECK(comes_true([&] { return has(run(other, "state").err, "wrong --recover"); }));
}

TEST_CASE_METHOD(state_cluster, "any daemon lists, shows and stops a job that runs on another", "[timeout=300]") {
    for (int i = 0; i < 3; ++i) add({"--job-lease", "120", "--label", "number=" + std::to_string(i)});
    REQUIRE(has_three_voters(2));
    REQUIRE(run(2, "submit", words{"-d", "--id", "a", "--where", "number=1"} + gated(files.file("gate"), "echo pid $$")).code == 0);
    process logs = begin(2, "logs", {"-f", "a"});
    const pid_t pid = std::stoi(logs.expect("pid ", 60s));
    CHECK_THAT(listing(0, "a"), Contains("d1: 0") && Contains("running"));
    CHECK(run(2, "stop", {"a"}).code == 0);
    CHECK(run(0, "wait", {"a"}).code == 143);
    CHECK_FALSE(is_running(pid));
    CHECK(logs.wait(60s) == 0);

    REQUIRE(run(2, "submit", words{"-d", "--id", "b", "--where", "number=1"} + gated(files.file("gate"), "echo pid $$")).code == 0);
    begin(2, "logs", {"-f", "b"}).expect("pid ", 60s);
    kill(1);
    CHECK(comes_true([&] { return has(run(0, "logs", {"b"}).err, "no output from d1: the job ran there"); }));
    const finished ended = run(0, "logs", {"a"});
    CHECK(ended.out == "pid " + std::to_string(pid) + "\n");
    CHECK(ended.err.empty());
}

TEST_CASE_METHOD(state_cluster, "a job has a time limit, a grace period, and a log with a tail and times", "[timeout=300]") {
    add({"--job-lease", "120"});
    const finished slow = run(0, "submit", {"--time-limit", "1s", "sleep", "280"});
    CHECK(slow.code == 124);
    CHECK_THAT(slow.err, Contains("--time-limit of 1 s"));

    const words tidy = gated(files.file("gate"), "trap 'sleep 4; printf tidy; exit' TERM; seq 3; echo ready");
    REQUIRE(run(0, "submit", words{"-d", "--id", "a", "--stop-grace", "2min"} + tidy).code == 0);
    begin(0, "logs", {"-f", "a"}).expect("ready", 60s);
    CHECK(run(0, "stop", {"a"}).code == 0);
    CHECK(run(0, "wait", {"a"}).code == 143);
    const finished log = run(0, "logs", {"a", "--json"});
    CHECK_THAT(log.out, Contains("tidy"));
    REQUIRE(run(0, "submit", {"--id", "b", "seq", "5"}).code == 0);
    CHECK(run(0, "logs", {"b", "--tail", "2"}).out == "4\n5\n");
    CHECK_THAT(run(0, "logs", {"b", "--tail", "1", "--timestamps"}).out, Catch::Matches("20..-..-..T..:..:..\\....Z 5\n"));
    std::filesystem::remove_all(files.file("d0/logs/b"));
    CHECK_THAT(run(0, "logs", {"b"}).err, Contains("only its last 256 jobs"));
}

TEST_CASE_METHOD(state_cluster, "peerd drain lets a job finish, and a worker offers no storage that goes with it", "[timeout=300]") {
    storage.clear();
    add({"--job-lease", "120"});
    add({"--job-lease", "120", "--worker", "--label", "node=yes"});
    const words on_node{"--where", "node=yes", "--requeues", "0"};
    CHECK(run(0, "submit", on_node + words{"sh", "-c", "mkdir -p $COVEY_JOB_STORAGE"}).code == 1);
    REQUIRE(run(0, "submit", words{"-d", "--id", "a"} + on_node + gated(files.file("gate"), "echo ready")).code == 0);
    begin(0, "logs", {"-f", "a"}).expect("ready", 60s);
    process drain = begin(0, "drain", {"d1", "--timeout", "4min"});
    daemons[1].running->expect("leaving", 60s);
    REQUIRE(run(0, "submit", words{"-d", "--id", "b"} + on_node + words{"true"}).code == 0);
    CHECK(is_listed(0, "b", "the daemons cannot run"));
    files.write("gate", "");
    CHECK(run(0, "wait", {"a"}).code == 0);
    CHECK(drain.wait(60s) == 0);
}

TEST_CASE_METHOD(state_cluster, "a daemon that cannot store programs shows a fault, and jobs go elsewhere", "[timeout=300]") {
    for (int i = 0; i < 3; ++i) add({"--job-lease", "120"});
    REQUIRE(has_three_voters(0));
    std::filesystem::rename(files.file("d0/programs"), files.file("away"));
    CHECK(comes_true([&] { return has(run(1, "state").out, "cannot write to " + files.file("d0/programs")); }));
    for (const char* const id : {"a", "b"}) {
        CHECK(run(0, "submit", {"--id", id, "--requeues", "0", "true"}).code == 0);
        CHECK_THAT(listing(0, id), Contains("succeeded") && !Contains("d0"));
    }
}

TEST_CASE_METHOD(state_cluster, "a voter that is restored from a copy catches up and votes again", "[timeout=300]") {
    for (int i = 0; i < 3; ++i) add({"--label", "number=" + std::to_string(i)});
    REQUIRE(has_three_voters(0));
    const std::size_t first = leader(0), restored = (first + 1) % 3;
    const std::string directory = files.file(daemons[restored].name);
    kill(restored);
    std::filesystem::copy(directory, files.file("copy"), std::filesystem::copy_options::recursive);
    const words there{"--where", "number=" + std::to_string(restored), "true"};
    for (int i = 0; i < 2; ++i) {
        kill(restored);
        start(restored);
        REQUIRE(run(first, "submit", words{"--id", std::to_string(i)} + there).code == 0);
    }
    kill(restored);
    std::filesystem::remove_all(directory);
    std::filesystem::rename(files.file("copy"), directory);
    const std::string origin = read_file(directory + "/state.origin");
    start(restored);
    CHECK(run(first, "submit", there).code == 0);
    REQUIRE(comes_true([&] { return read_file(directory + "/state.origin") != origin; }));
    kill(first);
    CHECK(is_listed(restored, "1", "succeeded"));
}

TEST_CASE_METHOD(state_cluster, "commands pass over the earlier process of a daemon that has just started again", "[timeout=300]") {
    for (int i = 0; i < 3; ++i) add({"--label", "number=" + std::to_string(i)});
    REQUIRE(has_three_voters(0));
    const std::size_t first = leader(0), restarted = (first + 1) % 3;
    for (int i = 0; i < 10; ++i) {
        kill(restarted);
        start(restarted);
        const finished job = run(first, "submit", {"--where", "number=" + std::to_string(restarted), "echo", "whole"});
        INFO(job.err);
        CHECK(job.code == 0);
        CHECK(job.out == "whole\n");
    }
}

TEST_CASE_METHOD(state_cluster, "a backup restores the jobs and schedules of a cluster", "[timeout=300]") {
    add({"--job-lease", "120"});
    const words instance{"sh", "-c", "echo $COVEY_JOB_INSTANCE; exit 1"};
    const std::string first_start = run(0, "submit", words{"--id", "ended"} + instance).out;
    REQUIRE(run(0, "submit", {"-d", "--id", "queued", "--where", "late=yes", "echo", "restored"}).code == 0);
    REQUIRE(run(0, "schedule add", {"--name", "yearly", "--cron", "@yearly", "true"}).code == 0);
    CHECK(run(0, "backup", {files.file("backup")}).code == 0);
    CHECK_THAT(run(0, "backup", {files.file("backup")}).err, Contains("not empty"));
    kill(0);
    std::filesystem::remove_all(files.file("d0"));
    std::filesystem::rename(files.file("backup"), files.file("d0"));
    process unconfirmed = peerd(words{"up"} + proof + daemons[0].options);
    CHECK(unconfirmed.wait(60s) == 1);
    CHECK_THAT(unconfirmed.err(), Contains("--recover"));

    start(0, {"--recover", "--label", "late=yes"});
    CHECK(run(0, "wait", {"queued"}).code == 75);
    CHECK(run(0, "rerun", {"queued"}).code == 0);
    CHECK_THAT(run(0, "schedule list").out, Contains("yearly"));
    CHECK(run(0, "submit", words{"--id", "ended", "--resume"} + instance).out == first_start);
    CHECK(run(0, "submit", words{"--id", "other"} + instance).out != first_start);
}

TEST_CASE("peerd starts without loading libfabric") {
    process loader({program("peerd")}, {.environment = {"LD_TRACE_LOADED_OBJECTS=1"}});
    CHECK(loader.wait() == 0);
    CHECK_THAT(loader.out(), Contains("libc.so") && !Contains("libfabric"));
}

TEST_CASE_METHOD(state_cluster, "with certificates, jobs need the deploy role and daemons need to be named", "[timeout=300]") {
    const std::string ca = files.file("ca");
    REQUIRE(peerd({"certs", "authority", ca}).wait() == 0);
    const auto issue = [&](const std::string& name, const std::string& role) {
        REQUIRE(peerd({"certs", "issue", ca, name, "--role", role}).wait() == 0);
        return words{"--certificate", ca + "/" + name + ".crt", "--private-key", ca + "/" + name + ".key",
                     "--authority",   ca + "/authority.crt"};
    };
    const words trusted{"--trust-daemon", "d0,d1", "--job-lease", "120"};
    add(issue("d0", "peer") + trusted);
    add(issue("d1", "peer") + trusted + words{"--label", "second=yes"});
    add(issue("stranger", "peer") + trusted + words{"--label", "stranger=yes"});
    const words deployer = issue("ann", "deploy");
    CHECK(run(0, "submit", deployer + words{"--id", "a", "--where", "second=yes", "echo", "private"}).out == "private\n");
    REQUIRE(run(0, "submit", deployer + words{"-d", "--id", "b", "--where", "stranger=yes", "true"}).code == 0);
    CHECK(comes_true([&] { return has(run(0, "ps", deployer).out, "the daemons cannot run"); }));
    for (const words& other : {issue("viewer", "call"), issue("member", "peer")}) {
        CHECK_THAT(run(0, "submit", other + words{"true"}).err, Contains("role deploy"));
        CHECK_THAT(run(0, "logs", other + words{"a"}).err, Contains("role deploy"));
        CHECK_THAT(run(0, "wait", other + words{"a"}).err, Contains("role deploy"));
        CHECK_THAT(run(0, "stop", other + words{"b"}).err, Contains("role deploy"));
        CHECK_THAT(run(0, "ps", other + words{"--all", "--json"}).out, Contains("succeeded") && !Contains("private"));
    }
}

}  // namespace covey_test_job_commands
