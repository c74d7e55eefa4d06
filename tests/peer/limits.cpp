// What one peer may cost another: settable, counted, and felt by nobody else.
#include <covey/peer.hpp>

#include <call/stranger.hpp>
#include <call/support.hpp>

#include <atomic>
#include <string>
#include <thread>
#include <vector>

namespace covey_test_peer_limits {

using namespace covey;
using namespace covey_test_call;

counter here;
counter let_go;

task<std::size_t> keeps(std::string what) {
    here.add();
    while (let_go.value() == 0) co_await schedule_after(std::chrono::milliseconds(5));
    co_return what.size();
}

std::size_t size_of(std::string what) { return what.size(); }

}  // namespace covey_test_peer_limits

template struct covey::expose<covey_test_peer_limits::keeps>;
template struct covey::expose<covey_test_peer_limits::size_of>;

namespace covey_test_peer_limits {

TEST_CASE("arguments that one peer's calls hold at another are bounded", "[peer][limits]") {
    peer_config config;
    config.links.served_bytes_max = 300'000;
    group peers(3, config);
    here.reset();
    let_go.reset();
    const std::size_t size = GENERATE(std::size_t{50'000}, std::size_t{200'000});  // in the frame, and apart
    const std::string large(size, 'x');
    const int fit = static_cast<int>(config.links.served_bytes_max / (size + 100));
    const peer_id server = peers.id(0);
    std::vector<std::thread> callers;
    std::atomic<std::size_t> answered{0};
    for (int i = 0; i < fit; ++i) {
        callers.emplace_back([&] { answered += peers[1].run(peers[1].remote(on(server), keeps, large)); });
        CHECK(here.reaches(i + 1));
    }
    const outcome refused = outcome_of(peers[1], peers[1].remote(on(server), keeps, large));
    CHECK(refused.code == errc::overloaded);
    CHECK_THAT(refused.text, Catch::Contains("served_bytes_max is 300000"));
    CHECK(here.value() == fit);
    // Small calls go on, and so do others' large ones.
    CHECK(peers[1].run(peers[1].remote(on(server), size_of, std::string(1000, 'y'))) == 1000);
    CHECK(peers[2].run(peers[2].remote(on(server), size_of, large)) == size);
    CHECK(peers[0].call_statistics().refused[static_cast<std::size_t>(errc::overloaded)] == 1);
    let_go.add();
    for (std::thread& t : callers) t.join();
    CHECK(answered == static_cast<std::size_t>(fit) * size);
    // There is room again; and a single call may always come.
    CHECK(peers[1].run(peers[1].remote(on(server), size_of, large)) == size);
    CHECK(peers[1].run(peers[1].remote(on(server), size_of, std::string(400'000, 'z'))) == 400'000);
}

TEST_CASE("limits are set by name, and the message limit follows the memory share", "[peer][limits]") {
    peer_config config;
    config.memory_mib = 200;
    CHECK(config.effective_links().message_limit() == 200U << 20);
    CHECK(config.effective_links().served_bytes_max == config.links.served_bytes_max + (200U << 20));
    config.memory_mib = 1;
    CHECK(config.effective_links().message_limit() == 128U << 20);
    config.set_limit("body_bytes_max=64KiB");
    CHECK(config.effective_links().message_limit() == 65536);
    config.set_limit("message_bytes_max=9GiB");
    CHECK(config.effective_links().message_limit() == std::uint64_t{9} << 30);
    config.set_limit("links.silence_max=0.5s");
    CHECK(config.effective_links().ping_after == std::chrono::milliseconds(125));
    config.set_limit("silence_max=2min");
    CHECK(config.links.silence_max == std::chrono::minutes(2));
    config.set_limit(" Spill-Max = 1.5g");
    CHECK(config.spill_max == std::uint64_t{1536} << 20);
    config.set_limit("links_max=7");
    CHECK(config.link_limits.links_max == 7);
    CHECK_THROWS_WITH(config.set_limit("depth=5"), Catch::Contains("is not a limit") && Catch::Contains("depth_max"));
    for (const std::string bad :
         {"depth_max", "depth_max=3", "spill_max=-1", "spill_max=99999999999999GiB", "body_bytes_max=4GiB", "ping_after=soon"})
        CHECK_THROWS_WITH(config.set_limit(bad), Catch::Contains(bad.substr(0, bad.find('=')) + " must be"));
}

TEST_CASE("calls under way to one peer are bounded by what it grants", "[peer][limits]") {
    peer_config config;
    config.call_credit = 2;
    group peers(2, config);
    here.reset();
    let_go.reset();
    std::vector<std::thread> callers;
    std::atomic<std::size_t> answered{0};
    for (int i = 0; i < 5; ++i)
        callers.emplace_back([&] { answered += peers[1].run(peers[1].remote(on(peers.id(0)), keeps, std::string("x"))); });
    CHECK(here.reaches(2));
    const outcome late =
        outcome_of(peers[1], peers[1].remote(on(peers.id(0), {.deadline = std::chrono::milliseconds(200)}), size_of, std::string("x")));
    CHECK(late.code == errc::timed_out);
    CHECK(here.value() == 2);
    let_go.add();
    for (std::thread& t : callers) t.join();
    CHECK(answered == 5);
}

TEST_CASE("who asks and never reads the answers is cut off, and others do not notice", "[peer][limits]") {
    peer_config config;
    config.links.send_low = 32 * 1024;
    config.links.send_high = 64 * 1024;
    config.links.send_max = 256 * 1024;
    group peers(2, config);
    stranger other(function_table::instance().digest());
    REQUIRE(other.connect(peers[0].address()));
    other.stop_reading();
    const auto is_cut_off = [&] { return peers[0].call_statistics().rejected(call_rejection::unread_answers) != 0; };
    const auto give_up = std::chrono::steady_clock::now() + patience;
    while (!is_cut_off() && std::chrono::steady_clock::now() < give_up) {
        // A function that there is not: the answer to it waits for nothing.
        for (int i = 0; i < 1000; ++i) other.send(call_header(1, 0xffffffffu));
        CHECK(peers[1].run(peers[1].remote(on(peers.id(0)), size_of, std::string("x"))) == 1);
    }
    CHECK(is_cut_off());
    CHECK(peers[0].call_statistics().rejected(call_rejection::unread_answers) == 1);
    CHECK(peers[1].run(peers[1].remote(on(peers.id(0)), size_of, std::string("xy"))) == 2);
    other.read_on();
}

}  // namespace covey_test_peer_limits
