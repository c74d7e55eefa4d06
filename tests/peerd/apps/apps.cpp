// `peerd deploy` and `peerd app`, with real daemons and services.
#include "support.hpp"

#include <httplib.h>

#include <atomic>
#include <fstream>
#include <mutex>

namespace covey_test_apps {

namespace {

bool has_example(const std::string& name) {
    if (fs::exists(covey_test::program(name))) return true;
    covey_test::skip("the example " + name + " is not built");
    return false;
}

httplib::Client app_client(const std::string& url) {
    std::signal(SIGPIPE, SIG_IGN);
    httplib::Client client(url);
    client.set_read_timeout(120s);
    client.set_write_timeout(120s);
    client.set_tcp_nodelay(true);
    return client;
}

/// Returns the body of a successful response, and otherwise what went wrong.
std::string post_with(httplib::Client& client, const std::string& path, const std::string& body) {
    const httplib::Result result = client.Post(path.c_str(), body, "application/octet-stream");
    if (!result) return "error " + httplib::to_string(result.error());
    return result->status == 200 ? result->body : "status " + std::to_string(result->status) + " " + result->body;
}

std::string post_to_app(const std::string& url, const std::string& path, const std::string& body) {
    httplib::Client client = app_client(url);
    return post_with(client, path, body);
}

/// Four clients that post one request after another, and never retry. Two keep their connections.
class app_load {
public:
    app_load(const std::string& url, const std::string& path, const std::string& body, const std::string& expected) {
        for (int i = 0; i < 4; ++i) {
            m_clients.emplace_back([=, this](const std::stop_token& stop) {
                httplib::Client client = app_client(url);
                client.set_keep_alive(i % 2 == 0);
                for (int sent = 0; sent < 1'000'000 && !stop.stop_requested(); ++sent, ++m_answers) {
                    std::this_thread::sleep_for(1ms);  // leaves processor time and ports to other tests
                    const std::string answer = post_with(client, path, body);
                    const std::lock_guard lock(m_mutex);
                    if (!has(answer, expected) && m_failures.size() < 10) m_failures.push_back(answer);
                }
            });
        }
    }

    bool goes_on() const {
        const std::uint64_t before = m_answers;
        return comes_true([&] { return m_answers > before + 20; });
    }
    words finish() {
        m_clients.clear();
        return m_failures;
    }

private:
    std::atomic<std::uint64_t> m_answers{0};
    std::mutex m_mutex;
    words m_failures;
    std::vector<std::jthread> m_clients;
};

nlohmann::json only_app(const app_cluster& mesh) { return mesh.list("app list").at(0); }

std::string executable_of(const nlohmann::json& app) { return fs::read_symlink("/proc/" + app.at("pid").dump() + "/exe").filename(); }

/// Deploys a second build and rolls back, while `load` runs.
void roll_and_roll_back(const app_cluster& mesh, const std::string& example, const words& options, const words& arguments, app_load& load) {
    const std::string newer = mesh.files.file("newer");
    fs::copy_file(covey_test::program(example), newer);
    std::ofstream(newer, std::ios::app) << "another build";
    const nlohmann::json first = only_app(mesh);
    REQUIRE(load.goes_on());

    mesh.ok("deploy", options + words{newer} + arguments);
    const nlohmann::json second = only_app(mesh);
    CHECK(second.at("build") == 2);
    CHECK(second.at("url") == first.at("url"));
    CHECK(executable_of(second) == "newer");
    CHECK(covey_test::all_gone({first.at("pid").get<pid_t>()}, 90s));
    REQUIRE(load.goes_on());

    const finished broken = mesh.run("deploy", options + words{"/bin/sh", "-c", "echo bad build >&2; exit 3"});
    CHECK(broken.code == 1);
    CHECK_THAT(broken.err, Contains("bad build"));
    CHECK(only_app(mesh).at("pid") == second.at("pid"));

    mesh.ok("app rollback", {first.at("name").get<std::string>()});
    CHECK(only_app(mesh).at("build") == 1);
    CHECK(executable_of(only_app(mesh)) == example);
    CHECK(covey_test::all_gone({second.at("pid").get<pid_t>()}, 90s));
    REQUIRE(load.goes_on());
    CHECK_THAT(load.finish(), Catch::Matchers::Equals(words{}));
}

}  // namespace

TEST_CASE("an app stops when idle, starts on a request, and keeps its port when its daemon restarts", "[timeout=300]") {
    if (!has_example("serve_echo")) return;
    app_cluster mesh;
    mesh.start("a");
    const std::string port = std::to_string(covey_test::free_port());
    mesh.ok("deploy", {"--name", "echo", "--listen", port, "--idle", "1", covey_test::program("serve_echo"), "--port", "{port}"});
    const std::string url = only_app(mesh).at("url");
    CHECK(url == "http://127.0.0.1:" + port);
    REQUIRE(comes_true([&] { return only_app(mesh).at("state") == "idle"; }));
    CHECK(post_to_app(url, "/echo", "hello") == "hello");
    CHECK(only_app(mesh).at("starts") == 2);
    const std::string large(1 << 20, 'x');
    CHECK((post_to_app(url, "/echo", large) == large));
    CHECK_THAT(mesh.ok("app logs", {"echo"}), Contains("listening on"));
    CHECK_THAT(mesh.run("app rollback", {"echo"}).err, Contains("no previous build"));

    mesh.start("a");  // after SIGKILL
    CHECK(comes_true([&] { return post_to_app(url, "/echo", "again") == "again"; }));
    mesh.ok("app remove", {"echo"});
    CHECK(mesh.list("app list").empty());
    CHECK(post_to_app(url, "/echo", "gone").starts_with("error"));
}

TEST_CASE("an app that has crashed starts again, and answers 503 while it cannot") {
    if (!has_example("serve_echo")) return;
    app_cluster mesh;
    mesh.start("a");
    const std::string gate = mesh.files.write("gate", "");
    const words script = {"/bin/sh", "-c", R"(ls "$1" && exec "$0" --port $PORT)", covey_test::program("serve_echo"), gate};
    CHECK_THAT(mesh.run("deploy", words{"--name", "echo", "--listen", "0.0.0.0:0"} + script).err, Contains("COVEY_HTTP_TOKEN"));
    CHECK_THAT(mesh.run("deploy", {"--name", "mute", "--ready-limit", "1", "/bin/sh", "-c", "sleep 100"}).err, Contains("did not listen"));
    CHECK(mesh.list("app list").empty());

    mesh.ok("deploy", words{"--name", "echo"} + script);
    const nlohmann::json app = only_app(mesh);
    fs::remove(gate);
    REQUIRE(app.at("pid") > 0);
    kill(app.at("pid").get<pid_t>(), SIGKILL);
    REQUIRE(comes_true([&] { return only_app(mesh).at("state") == "failed"; }));
    CHECK(post_to_app(app.at("url"), "/echo", "hello").starts_with("status 503"));
    mesh.files.write("gate", "");
    CHECK(comes_true([&] { return post_to_app(app.at("url"), "/echo", "hello") == "hello"; }));
}

TEST_CASE("an app that never idles returns by itself when its process or its daemon is killed", "[timeout=300]") {
    if (!has_example("serve_echo")) return;
    app_cluster mesh;
    mesh.start("a");
    mesh.ok("secret set", {"TOKEN"}, "dummy");
    const words script = {"/bin/sh", "-c", R"(test "$TOKEN" = dummy && exec "$0" --port $PORT)", covey_test::program("serve_echo")};
    const std::string port = std::to_string(covey_test::free_port());
    mesh.ok("deploy", words{"--name", "echo", "--listen", port, "--idle", "0", "--secret", "TOKEN"} + script);
    const std::string url = only_app(mesh).at("url");
    pid_t pid = only_app(mesh).at("pid");
    const auto is_replaced = [&] {
        const nlohmann::json app = only_app(mesh);
        return app.at("state") == "running" && std::exchange(pid, app.at("pid").get<pid_t>()) != app.at("pid").get<pid_t>();
    };
    REQUIRE(pid > 0);
    kill(pid, SIGKILL);
    REQUIRE(comes_true(is_replaced));
    CHECK(post_to_app(url, "/echo", "hello") == "hello");

    mesh.start("a");  // after SIGKILL
    CHECK(covey_test::all_gone({pid}, 90s));
    REQUIRE(comes_true(is_replaced));
    CHECK(post_to_app(url, "/echo", "hello") == "hello");

    // A daemon that cannot restore the app says why, and keeps no client waiting.
    mesh.ok("secret remove", {"TOKEN"});
    mesh.start("a");
    REQUIRE(comes_true([&] { return has(only_app(mesh).at("failure").get<std::string>(), "there is no secret TOKEN"); }));
    CHECK(post_to_app(url, "/echo", "hello").starts_with("status 503"));
    CHECK_THAT(mesh.ok("app logs", {"echo"}), Contains("there is no secret TOKEN"));
    mesh.ok("secret set", {"TOKEN"}, "dummy");
    REQUIRE(comes_true(is_replaced));
    CHECK(post_to_app(url, "/echo", "hello") == "hello");
}

TEST_CASE("each process of an app gets the current secrets, and its children die with the daemon", "[timeout=300]") {
    if (!has_example("serve_echo")) return;
    app_cluster mesh;
    mesh.start("a");
    const std::string token = "COVEY_HTTP_TOKEN";
    mesh.ok("secret set", {token}, "dummy-0123456789-first");
    const std::string pid_file = mesh.files.file("pid");
    const std::string wrapper = R"(echo "has ${COVEY_HTTP_TOKEN##*-}"; sleep 280 & echo $! > "$1"; "$0" --port $PORT; :)";
    const words script = {"--", "/bin/sh", "-c", wrapper, covey_test::program("serve_echo"), pid_file};
    const words options = {"--name", "echo", "--idle", "0"};
    mesh.ok("deploy", options + words{"--secret", token, "--pass-token"} + script);
    const auto logs_after_restart = [&](const std::string& text) {
        pid_t pid = 0;
        REQUIRE(comes_true([&] {
            const nlohmann::json app = only_app(mesh);
            pid = app.at("pid");
            return app.at("state") == "running";
        }));
        kill(pid, SIGKILL);
        return comes_true([&] { return has(mesh.ok("app logs", {"echo"}), text); });
    };
    mesh.ok("secret set", {token}, "dummy-0123456789-second");
    CHECK(logs_after_restart("has second"));
    CHECK_THAT(mesh.run("secret remove", {token}).err, Contains("warning: app echo names " + token));
    CHECK(logs_after_restart("there is no secret " + token));

    CHECK_THAT(mesh.run("deploy", options + script).err, Contains("there is no secret " + token));
    mesh.ok("deploy", options + words{"--unset", "secret=" + token} + script);
    const pid_t grandchild = std::stoi(read_file(pid_file));
    REQUIRE(covey_test::is_running(grandchild));
    mesh.daemons[0].running->signal(SIGKILL);
    CHECK(covey_test::all_gone({grandchild}, 90s));
}

TEST_CASE("an app on another daemon rolls to a new build and back with no failed request", "[timeout=300][busy]") {
    if (!has_example("serve_echo")) return;
    app_cluster mesh;
    mesh.start("a");
    mesh.start("b");
    REQUIRE(comes_true([&] { return mesh.list("members").size() == 2; }));
    const words arguments = {"--port", "{port}"};
    mesh.ok("deploy", words{"--name", "echo", "--on", "a", covey_test::program("serve_echo")} + arguments);
    CHECK(only_app(mesh).at("machine") == "a");
    app_load load(only_app(mesh).at("url"), "/echo", "hello", "hello");
    roll_and_roll_back(mesh, "serve_echo", {"--name", "echo"}, arguments, load);
}

#ifdef MAGIKA_FOLDER
TEST_CASE("the ONNX service deploys to a host that lacks its libraries, and rolls under load", "[timeout=400][busy]") {
    if (!has_bubblewrap()) return;
    const std::string onnx = covey_test::program("serve_onnx");
    covey_test::process finder({"/bin/sh", "-c", R"(ldd "$0" | sed -n 's/.*libonnxruntime.* => \(.*\) (.*/\1/p')", onnx});
    const fs::path libraries = fs::canonical(finder.expect("", 60s)).parent_path();
    const words bare_host = {"/usr/bin/env", "bwrap",   "--die-with-parent",         "--dev-bind", "/", "/", "--tmpfs",
                             libraries,      "--tmpfs", fs::canonical(MAGIKA_FOLDER)};
    app_cluster mesh;
    mesh.start("a", bare_host);
    const words options = {"--name", "magika", "--files", MAGIKA_FOLDER "=model"};
    const words arguments = {"--port", "{port}", "--model", "model"};
    CHECK_THAT(mesh.run("deploy", options + words{"--no-libraries", onnx} + arguments).err, Contains("libonnxruntime.so.1: cannot open"));

    mesh.ok("deploy", options + words{onnx} + arguments);
    const std::string page =
        "<!DOCTYPE html>\n<html><head><title>A page</title></head>\n<body><h1>Hello</h1><p>Some text.</p></body></html>\n";
    app_load load(only_app(mesh).at("url"), "/classify", page, "\"html\"");
    roll_and_roll_back(mesh, "serve_onnx", options, arguments, load);
}
#endif

}  // namespace covey_test_apps
