// Processes of one machine: calls go through memory that two of them share, unless they are different users'.
#include <cluster/agent.hpp>
#include <cluster/caller.hpp>
#include <support/skip.hpp>

#include <covey/task/sync_wait.hpp>

#include <catch2/catch.hpp>

#include <chrono>
#include <csignal>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include <unistd.h>

namespace agent {

std::string echo(const std::string& text);  // as in programs/agent.cpp; broken_calls.cpp has the one of this program

}  // namespace agent

namespace covey_test_cluster_near {

using namespace std::chrono_literals;
using covey_test::caller;
using covey_test::machine;
using program = covey_test::agent;

namespace {

struct connected {
    explicit connected(const program& other) : calls(here.env, 77), to(calls.connect(covey::endpoint::parse(other.address()))) {}

    std::shared_ptr<covey::net::link> link() { return calls.links().find(to); }
    covey::stream_way way() { return link()->way(); }
    std::string echo(std::string text) {
        return covey::sync_wait(*here.threads, calls.call<agent::echo>(to, covey_test::limit(30s), std::move(text)));
    }

    machine here;
    caller calls;
    covey::peer_id to;
};

}  // namespace

TEST_CASE("a call to another process of this machine goes through shared memory, whatever its size") {
    const program other;
    connected c(other);
    CHECK(c.way() == covey::stream_way::memory);
    for (const std::size_t size : {std::size_t{1}, std::size_t{5'000}, std::size_t{300'000}, std::size_t{20'000'000}}) {
        const std::string text(size, 'x');
        CHECK(c.echo(text) == text);
    }
}

TEST_CASE("another user's process is called over the network") {
    if (geteuid() != 0) return covey_test::skip("only root may start another user's process");
    const program other({.in_front = {"/usr/bin/setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"}});
    connected c(other);
    CHECK(c.way() == covey::stream_way::network);
    CHECK(c.echo("hello there") == "hello there");
}

TEST_CASE("a process that is killed while its memory is full of calls is noticed") {
    const program other;
    connected c(other);
    REQUIRE(c.way() == covey::stream_way::memory);
    other.signal(SIGSTOP);
    const auto link = c.link();
    covey::wire::frame_header h;
    h.kind = covey::wire::frame_kind::mesh;  // nobody answers it
    const std::vector<std::byte> text(100'000);
    for (int i = 0; i < 20; ++i) link->send(h, text);
    CHECK(link->statistics().bytes_waiting > 1'000'000);
    CHECK(link->is_up());
    const auto begin = std::chrono::steady_clock::now();
    other.signal(SIGKILL);
    while (link->is_up() && std::chrono::steady_clock::now() - begin < 10s) std::this_thread::sleep_for(1ms);
    CHECK_FALSE(link->is_up());
}

}  // namespace covey_test_cluster_near
