// Real processes under load from an HTTP client.
#include <cluster/process.hpp>

#include <catch2/catch.hpp>
#include <httplib.h>
#include <nlohmann/json.hpp>

#include <atomic>
#include <condition_variable>
#include <future>
#include <list>
#include <mutex>
#include <set>
#include <thread>

namespace serve_test::processes {

using namespace std::chrono_literals;
using covey_test::process;
using covey_test::program;
using nlohmann::json;

template <std::predicate Condition>
bool eventually(Condition holds) {
    const auto end = std::chrono::steady_clock::now() + covey_test::limit(30s);
    for (; !holds(); std::this_thread::sleep_for(20ms)) {
        if (std::chrono::steady_clock::now() > end) return false;
    }
    return true;
}

/// Returns a response with status -1 if none came.
httplib::Response fetch(const std::string& url, const std::string& path, bool is_post = false) {
    httplib::Client client(url);
    client.set_read_timeout(covey_test::limit(60s));
    const httplib::Result response = is_post ? client.Post(path) : client.Get(path);
    return response ? *response : httplib::Response();
}

struct site {
    /// A single peer runs without the launcher, and so in the default cluster.
    explicit site(const std::string& peers, bool isolates = false)
        : job(peers == "1" ? process({program("serve_site")})
                           : covey_test::peerd({"run", "-n", peers, isolates ? "--isolate" : "--threads=2", program("serve_site")})) {}
    json get(const std::string& path) const { return json::parse(fetch(url, path).body); }
    int post(const std::string& path) const { return fetch(url, path, true).status; }
    bool reaches(const char* field, int count) const {
        return eventually([&] { return get("/status").at(field) == count; });
    }
    bool answers_with_one_instance() const {
        return eventually([this] { return get("/times/1").at("value") > 0 && get("/status").at("ready") == 1; });
    }
    int worker_pid() const {
        int found = pid;
        REQUIRE(eventually([&] { return (found = get("/times/1").at("pid")) != pid; }));
        return found;
    }
    void end() {
        job.signal(SIGTERM);
        CHECK(job.wait() == 128 + SIGTERM);
        CHECK_THAT(job.err(), !Catch::Contains("Sanitizer"));
    }

    process job;
    int pid = std::stoi(job.expect("pid ", 60s));
    std::string mesh = job.expect("mesh ");
    std::string url = job.expect("url ");
};

/// Clients that each send one request after another on one connection, without retries.
class clients {
public:
    clients(const std::string& url, int count) {
        for (int i = 0; i < count; ++i) m_threads.emplace_back([this, url] { run(url); });
    }
    ~clients() { stop(); }

    /// Returns the factors in the next 50 answers.
    std::set<int> next_factors() {
        std::unique_lock lock(m_mutex);
        m_factors.clear();
        CHECK(m_answered.wait_for(lock, covey_test::limit(30s), [this] { return m_factors.size() >= 50; }));
        return {m_factors.begin(), m_factors.end()};
    }
    void expect_no_failure() {
        stop();
        CAPTURE(m_failures);
        CHECK(m_failures.empty());
    }
    void stop() {
        m_is_stopping = true;
        for (std::thread& each : std::exchange(m_threads, {})) each.join();
    }

private:
    void run(const std::string& url) {
        httplib::Client client(url);
        client.set_keep_alive(true);
        client.set_read_timeout(covey_test::limit(60s));
        while (!m_is_stopping) {
            const int x = ++m_last_input;
            const httplib::Result response = client.Get("/times/" + std::to_string(x));
            const int value = response && response->status == 200 ? json::parse(response->body).value("value", 0) : 0;
            const std::lock_guard lock(m_mutex);
            if (value != 2 * x && value != 3 * x) return m_failures.push_back(response ? response->body : to_string(response.error()));
            m_factors.push_back(value / x);
            m_answered.notify_all();
        }
    }

    std::atomic<bool> m_is_stopping{false};
    std::atomic<int> m_last_input{0};
    std::mutex m_mutex;
    std::condition_variable m_answered;
    std::vector<int> m_factors;
    std::vector<std::string> m_failures;
    std::vector<std::thread> m_threads;
};

TEST_CASE("a kill, scaling from 1 to 4 to 0 to 1, an update and a rollback fail no HTTP request", "[serve]") {
    site s("3");
    CHECK(s.get("/times/5").at("value") == 10);
    CHECK(s.answers_with_one_instance());
    clients load(s.url, 9);
    REQUIRE(s.reaches("ready", 4));

    REQUIRE(kill(s.worker_pid(), SIGKILL) == 0);
    CHECK(load.next_factors() == std::set{2});
    CHECK(s.reaches("ready", 4));

    CHECK(s.post("/update/3") == 204);
    CHECK(eventually([&] { return load.next_factors() == std::set{3}; }));
    CHECK(s.post("/update/-1") == 503);
    CHECK(load.next_factors() == std::set{3});
    load.expect_no_failure();

    CHECK(s.reaches("ready", 0));
    CHECK(s.reaches("stopping", 0));
    CHECK(s.get("/times/5").at("value") == 15);
    CHECK(s.answers_with_one_instance());
    s.end();
}

/// tests/support/tsan.supp has this name.
[[gnu::noinline]] void stop_httplib_client(httplib::Client& client) { client.stop(); }

TEST_CASE("a full queue answers 503, and disconnecting stops the handlers", "[serve]") {
    site s("1");
    REQUIRE(s.post("/resize/1") == 204);
    std::list<httplib::Client> stuck;
    std::vector<std::future<httplib::Result>> waiting(4);
    for (auto& each : waiting) {
        stuck.emplace_back(s.url).set_read_timeout(covey_test::limit(60s));
        each = std::async(std::launch::async, [client = &stuck.back()] { return client->Get("/times/0"); });
    }
    CHECK(s.reaches("in_flight", 2));
    CHECK(s.reaches("queued", 2));
    CHECK(fetch(s.url, "/times/1").status == 503);
    for (httplib::Client& each : stuck) stop_httplib_client(each);
    CHECK(s.reaches("in_flight", 0));
    CHECK(s.get("/times/1").at("value") == 2);
    s.end();
}

TEST_CASE("the replacement of a crashed instance waits for a worker instead of starting in the main process", "[serve]") {
    site s("2");
    REQUIRE(s.post("/resize/2") == 204);
    for (int round = 0; round < 2; ++round) {
        const int victim = s.worker_pid();
        REQUIRE(
            eventually([&] { return fetch(s.url, "/times/-" + std::to_string(victim)).status > 0 && !covey_test::is_running(victim); }));
        CHECK(s.worker_pid() != victim);
    }
    s.end();
}

TEST_CASE("an input that crashes every batch costs two processes and fails alone", "[serve]") {
    site s("2", true);
    REQUIRE(s.post("/resize/1") == 204);
    clients load(s.url, 1);
    CHECK(fetch(s.url, "/times/-1").status >= 500);
    load.expect_no_failure();
    CHECK(s.get("/times/1").at("value") == 2);
    s.end();
    CHECK(std::ranges::count(s.job.out(), '!') == 2);
}

TEST_CASE("the dashboard and /metrics show a deployment's rate, latency, batch size and instances", "[serve][waits]") {
    site s("1");
    REQUIRE(s.post("/resize/2") == 204);
    clients load(s.url, 4);
    process dashboard = covey_test::peerd({"dashboard", "--no-token", "--address", s.mesh, "--listen", "127.0.0.1:0"});
    const std::string line = dashboard.expect("dashboard at ");
    const std::string url = line.substr(0, line.find("/,"));
    json shown;
    REQUIRE(eventually([&] {
        shown = json::parse(fetch(url, "/state.json").body)["deployments"][0];
        return shown["requests_per_second"] > 0 && shown["batch_size"] > 1 && shown["instances"] == 2;
    }));
    CHECK(shown["name"] == "multiplier");
    CHECK(shown["errors_per_second"] == 0);
    CHECK(shown["p50_ns"] >= 20e6);
    CHECK(shown["p99_ns"] >= shown["p50_ns"]);
    const std::string metrics = fetch(url, "/metrics").body;
    for (const std::string name : {"requests_total", "request_seconds_bucket", "batch_size_bucket", "instances"})
        CHECK_THAT(metrics, Catch::Contains("\ncovey_serve_" + name + "{"));
    CHECK_THAT(metrics, Catch::Contains("deployment=\"multiplier\"") && Catch::Contains("function=\"multiplier::times"));
    load.expect_no_failure();
    s.end();
}

}  // namespace serve_test::processes
