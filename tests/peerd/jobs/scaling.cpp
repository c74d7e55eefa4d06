// Running jobs while daemons join, are drained and are preempted.
#include <peerd/fixture.hpp>

#include <array>
#include <csignal>
#include <filesystem>
#include <fstream>

#include <arpa/inet.h>
#include <sys/socket.h>
#include <unistd.h>

namespace covey_test_scaling {

using namespace covey_test;
using namespace std::chrono_literals;

const words patient{"--profile", "lan", "--job-lease", "120"};

struct growing_cluster : state_cluster {
    process launch(const words& steps) const {
        const words options{"run", "--address", daemons[0].address, "--key-file", key, "--threads", "1", program("scaling_job")};
        return covey_test::peerd(options + steps, {"COVEY_PROFILE=lan", "COVEY_LEAVE_WHEN_IDLE=3s"});
    }
    void add_known(const words& options) {
        add(patient + options);
        daemons[0].running->expect("d" + std::to_string(daemons.size() - 1) + " (", 60s);
    }
    /// The first daemon knows of nodes with seats, and the test plays the autoscaler.
    void add_first() { add(patient + words{"--node-types", "seated:cpus=1,resource.seats=1"}); }
    void add_node() { add(patient + words{"--label", "node-type=seated"}); }
    bool why_says(const std::string& text) const {
        return comes_true([&] { return has(run(0, "why").out, text); });
    }
};

std::string get_metrics(const std::string& dashboard_line) {
    sockaddr_in to{};
    to.sin_family = AF_INET;
    to.sin_port = htons(static_cast<std::uint16_t>(std::stoi(dashboard_line.substr(dashboard_line.find(':') + 1))));
    to.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    const timeval at_most{20, 0};
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &at_most, sizeof at_most);
    const std::string request = "GET /metrics HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n";
    std::string answer;
    if (connect(fd, reinterpret_cast<sockaddr*>(&to), sizeof to) == 0 && send(fd, request.data(), request.size(), MSG_NOSIGNAL) > 0) {
        std::array<char, 4096> piece{};
        for (ssize_t n = 0; (n = recv(fd, piece.data(), piece.size(), 0)) > 0;) answer.append(piece.data(), static_cast<std::size_t>(n));
    }
    close(fd);
    return answer;
}

TEST_CASE_METHOD(growing_cluster, "a running job gets a peer on a daemon that joins") {
    add(patient);
    process job = launch({"members=2", "members=3", "store", "load"});
    job.expect("members=2", 90s);
    add(patient);
    job.expect_error("peerd: adding peer 2 on d1", 90s);
    CHECK(job.expect("load: ", 90s) == "2 objects, total 42");
    CHECK(job.wait(60s) == 0);
}

TEST_CASE_METHOD(growing_cluster, "calls wait for a node type, show as demand, and their worker leaves when idle") {
    add_first();
    process dashboard = begin(0, "dashboard", {"--no-token", "--listen", "127.0.0.1:0"});
    const std::string address = dashboard.expect("dashboard at http://", 60s);
    const auto metrics_have = [&](const std::string& text) { return comes_true([&] { return has(get_metrics(address), text); }); };
    CHECK(metrics_have("\ncovey_demand_cores 0\n"));

    process job = launch({"gpu", "seats", "members=2", "seats"});
    CHECK(job.expect("gpu: ", 90s) == "no such resources");
    CHECK(why_says("for a new node of type seated: no member offers 1 core and 1 seats"));
    CHECK(metrics_have("\ncovey_demand_cores 100\n"));
    CHECK(run(0, "submit", {"-d", "--gpus", "3", "--peers", "2", "true"}).code == 0);
    CHECK(metrics_have("\ncovey_demand_gpus 6\n"));
    CHECK(metrics_have("gpus=\"3\",memory_mib=\"0\",source=\"job\"} 2\n"));

    add_node();
    CHECK(job.expect("seats: ", 90s) == "338350");
    job.expect("members=2", 90s);
    CHECK(job.expect("seats: ", 90s) == "338350");  // on a new peer of the same node
    CHECK(job.wait(60s) == 0);
    CHECK_FALSE(has(job.err(), "was lost"));
}

TEST_CASE_METHOD(growing_cluster, "a worker's demand brings a peer, which an actor keeps") {
    add_first();
    process job = launch({"members=2", "nested", "actor"});
    CHECK(why_says("for a new node of type seated"));
    add_node();
    CHECK(job.expect("nested: ", 90s) == "9");
    CHECK(job.expect("actor: ", 90s) == "2");
    CHECK(job.wait(60s) == 0);
}

TEST_CASE_METHOD(growing_cluster, "peerd drain stops a long call in time to move objects and named actors") {
    add(patient);
    add_known({"--drain-timeout", "1h"});
    process job = launch({"members=3", "store", "hold", "members=2", "load"});
    job.expect("[2] holding", 90s);
    CHECK(has(run(0, "drain", {"d7"}).err, "no member has the name"));
    CHECK(run(0, "drain", {"d1", "--timeout", "0"}).code == 2);

    const finished drained = run(0, "drain", {"d1", "--timeout", "48s", "--force"});
    CHECK(drained.code == 0);
    CHECK(has(drained.out, "d1 is drained"));
    CHECK(daemons[1].running->wait(60s) == 0);
    CHECK(job.expect("hold: ", 90s) == "peer lost");
    CHECK(job.expect("load: ", 90s) == "2 objects, total 42");
    CHECK(job.wait(60s) == 0);
}

TEST_CASE_METHOD(growing_cluster, "a submitted job survives a preemption that signals every process of a node") {
    const words one_peer{"--cpus", "1"};
    add(patient + one_peer);
    add_known(one_peer);
    add_known(one_peer);
    REQUIRE(has_three_voters(0));
    const words options{"--id", "j", "--peers", "3", "--cpus", "1", "--env", "COVEY_PROFILE=lan", program("scaling_job")};
    process job = begin(0, "submit", options + words{"members=3", "store", "members=2", "load"});
    job.expect("store: ok", 120s);
    REQUIRE(is_listed(0, "j", ": 0"));
    process& node = *daemons[has(listing(0, "j"), "d2: 0") ? 1 : 2].running;  // not that of the main process
    const std::string tasks = "/proc/" + std::to_string(node.pid()) + "/task";
    for (const auto& thread : std::filesystem::directory_iterator(tasks)) {
        std::ifstream children(thread.path() / "children");
        for (pid_t child = 0; children >> child;) ::kill(child, SIGTERM);
    }
    node.signal(SIGTERM);
    CHECK(node.wait(90s) == 0);
    CHECK(job.expect("load: ", 90s) == "2 objects, total 42");
    CHECK(job.wait(90s) == 0);
}

}  // namespace covey_test_scaling
