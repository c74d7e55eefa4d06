// Environments, secrets and schedules of jobs, with real daemons.
#include "support.hpp"

#include <peerd/apps/cron.hpp>

#include <ctime>

namespace covey_test_apps {

TEST_CASE("a job's libraries and files go with it, once", "[timeout=300]") {
    app_cluster mesh;
    mesh.start("a");
    mesh.files.write("project/data/note.txt", "shipped");
    const words job = {"--working-dir", mesh.files.file("project"), covey_test::program("apps_probe")};
    const finished first = mesh.run("run", job);
    CHECK_THAT(first.out + first.err, Contains("found 42 shipped 0 on 2 peers") && Contains("peerd: sent"));
    const finished second = mesh.run("run", job);
    CHECK_THAT(second.out + second.err, Contains("found 42 shipped 0 on 2 peers") && !Contains("peerd: sent"));

    mesh.ok("submit --detach", words{"--id", "kept"} + job);
    mesh.ok("wait", {"kept"});
    CHECK_THAT(mesh.ok("logs", {"kept"}), Contains("found 42 shipped 0"));
    CHECK(comes_true([&] { return fs::is_empty(mesh.files.file("a/programs/workspaces")); }));
}

TEST_CASE("a job with two peers runs in an image that has only the C library") {
    if (!has_bubblewrap()) return;
    app_cluster mesh;
    mesh.start("a");
    const std::string probe = covey_test::program("apps_probe");
    make_root(mesh.files.file("root"), probe);
    const std::string note = mesh.files.write("note", "shipped") + "=data/note.txt";
    const std::string without_suppressions = "TSAN_OPTIONS=halt_on_error=1";  // their file is not in the image
    CHECK_THAT(mesh.ok("submit", {"-n", "2", "--image", mesh.files.file("root"), "--files", note, "--env", without_suppressions, probe}),
               Contains("found 42 shipped 0 on 2 peers"));
}

TEST_CASE("a worker that cannot be loaded fails the job with the loader's message") {
    app_cluster mesh;
    mesh.start("a");
    const words job = {"--no-libraries", covey_test::program("apps_probe")};
    const finished run = mesh.run("run", job);
    CHECK(run.code == 127);
    CHECK_THAT(run.err, Catch::Matches("[^]*peer 1 \\(on a\\) cannot be started: .*libapps_answer.so: cannot open[^]*"));
    CHECK_FALSE(has(run.out, "found"));

    mesh.ok("submit --detach", words{"--id", "broken"} + job);
    const finished end = mesh.run("wait", {"broken"});
    CHECK(end.code != 0);
    CHECK_THAT(end.out + end.err, Contains("libapps_answer.so: cannot open"));
}

TEST_CASE("a secret reaches only the jobs that name it, and is stored and shown nowhere", "[timeout=300]") {
    const std::string value = "dummy-0123456789";
    app_cluster mesh;
    mesh.start("a");
    std::string shown = mesh.ok("secret set", {"TOKEN"}, "\xEF\xBB\xBF" + value + "\r");  // the LF is added
    const std::string probe = covey_test::program("apps_probe");
    shown += mesh.ok("submit --detach", {"--id", "with", "--secret", "TOKEN", probe});
    shown += mesh.ok("submit --detach", {"--id", "without", probe});
    for (const char* const id : {"with", "without"}) shown += mesh.ok("wait", {id});
    CHECK_THAT(mesh.ok("logs", {"with"}), Contains("found 42 nothing 16 "));
    CHECK_THAT(mesh.ok("logs", {"without"}), Contains("found 42 nothing 0 "));
    CHECK(mesh.list("secret list") == nlohmann::json::array({"TOKEN"}));

    shown += mesh.list("ps", {"--all"}).dump();
    mesh.daemons[0].running->signal(SIGTERM);
    mesh.daemons[0].running->wait(60s);
    CHECK_FALSE(has(shown + mesh.daemons[0].running->out() + mesh.daemons[0].running->err(), value));
    CHECK(shell(R"(grep -rqF "$1" "$2")", {value, mesh.files.path()}) == 1);

    mesh.start("a");
    mesh.ok("submit --detach", {"--id", "restarted", "--secret", "TOKEN", probe});
    mesh.ok("wait", {"restarted"});
    const words schedule = {"--name", "yearly", "--cron", "@yearly", "--secret", "TOKEN", "--", "/bin/true"};
    mesh.ok("schedule add", schedule);
    CHECK_THAT(mesh.run("secret remove", {"TOKEN"}).err, Contains("warning: schedule yearly names TOKEN"));
    CHECK_THAT(mesh.run("schedule add", schedule).err, Contains("there is no secret TOKEN"));
    CHECK(mesh.run("secret remove", {"TOKEN"}).code == 1);
    mesh.ok("submit --detach", {"--id", "late", "--secret", "TOKEN", probe});
    CHECK_THAT(mesh.run("wait", {"late"}).err, Contains("there is no secret TOKEN"));
    CHECK_THAT(mesh.run("logs", {"late"}).err, Contains("there is no secret TOKEN"));
}

TEST_CASE("secrets, schedules and apps need the deploy role") {
    app_cluster mesh;
    const std::string authority = mesh.files.file("ca");
    REQUIRE(covey_test::peerd({"certs", "authority", authority}).wait() == 0);
    REQUIRE(covey_test::peerd({"certs", "issue", authority, "node"}).wait() == 0);
    REQUIRE(covey_test::peerd({"certs", "issue", authority, "ann", "--role", "deploy"}).wait() == 0);
    const auto proof_of = [&](const std::string& name) {
        return words{"--certificate", authority + "/" + name + ".crt", "--private-key", authority + "/" + name + ".key",
                     "--authority",   authority + "/authority.crt",    "--key-file",    mesh.key};
    };
    mesh.proof = proof_of("node");
    mesh.start("a");
    const std::pair<std::string, words> commands[] = {
        {"secret set", {"TOKEN"}}, {"secret list", {}},        {"secret remove", {"TOKEN"}},
        {"schedule list", {}},     {"schedule remove", {"x"}}, {"app list", {}},
        {"app logs", {"x"}},       {"app remove", {"x"}},      {"deploy", {"--name", "x", "/bin/sh"}}};
    for (const auto& each : commands) {
        CAPTURE(each.first);
        CHECK_THAT(mesh.run(each.first, each.second, each.first == "secret set" ? "dummy" : "").err, Contains("role deploy"));
    }
    mesh.proof = proof_of("ann");
    CHECK(mesh.list("secret list").empty());
}

TEST_CASE("a schedule outlives its daemon and submits each firing once", "[timeout=400][waits]") {
    app_cluster mesh;
    mesh.start("a");
    CHECK(mesh.run("schedule add", {"--name", "bad", "--cron", "61 * * * *", "/bin/sh"}).code == 2);
    const std::string trace = mesh.files.file("trace");
    mesh.ok("schedule add",
            {"--name", "tick", "--cron", "* * * * *", "--overlap", "allow", "/bin/sh", "-c", "echo $COVEY_JOB_ID >> " + trace});
    mesh.start("a");  // after SIGKILL
    // The kill may have interrupted the job of an earlier firing, which may then run again.
    const std::string restart = peerd::scheduled_job_id("tick", std::time(nullptr) + 1);
    std::string id;
    REQUIRE(comes_true([&] {
        if (!fs::exists(trace)) return false;
        const nlohmann::json last = mesh.list("schedule list").at(0).at("last_job");
        if (!last.is_null()) id = last.get<std::string>();
        return id > restart;
    }));
    mesh.ok("wait", {id});
    mesh.start("a");
    mesh.ok("schedule remove", {"tick"});
    CHECK(mesh.list("schedule list").empty());
    CHECK_THAT(id, Catch::Matches("tick-[0-9]{8}T[0-9]{4}Z"));
    CHECK(shell(R"sh(test "$(grep -c "$1" "$2")" = 1)sh", {id, trace}) == 0);
}

}  // namespace covey_test_apps
