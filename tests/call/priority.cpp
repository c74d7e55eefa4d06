// High, normal and low priority between whole peers.
#include <covey/call/detail/channel.hpp>
#include <covey/call/options.hpp>

#include <covey/call/remote.hpp>
#include <covey/task/when_all.hpp>

#include <call/support.hpp>

#include <algorithm>
#include <atomic>
#include <condition_variable>
#include <mutex>
#include <thread>
#include <vector>

namespace covey_test_priority {

using namespace covey;
using namespace covey_test_call;
using namespace std::chrono_literals;

class order_of_begin {
public:
    void add(int n) {
        const std::lock_guard lock(m_mutex);
        m_order.push_back(n);
    }
    std::vector<int> take() {
        const std::lock_guard lock(m_mutex);
        return std::exchange(m_order, {});
    }

private:
    std::mutex m_mutex;
    std::vector<int> m_order;
};
order_of_begin begun;
void notes(int n) { begun.add(n); }

/// Keeps the only thread of its peer, if a test wants that: others of this program call whatever there is.
std::atomic<bool> may_block{false};
counter blocked;
counter freed;
void blocks() {
    if (!may_block.exchange(false)) return;
    blocked.add();
    static_cast<void>(freed.reaches(1));
}

/// Calls that have been made; on a peer with one thread each of them waits in line, or is sent, when another coroutine sees it here.
std::atomic<int> made{0};
task<void> one(priority how_soon, peer_id to, int n) {
    ++made;
    co_await remote({.target = to, .priority = how_soon}, notes, n);
}

void does_nothing() {}

/// Once all are made, and so many have been handed to the network.
task<void> free_when_sent(peer_id to, std::int64_t calls) {
    const task_context& here = co_await get_context();
    const std::shared_ptr<call_channel> channel = co_await service_of<call_service>(*here.peer).connect(to, never, expose<notes>::entry);
    for (;;) {
        const net::link_statistics now = channel->link().statistics();
        if (made == 32 && now.calls_out >= calls && now.bytes_waiting == 0) break;
        co_await schedule_after(1ms);
    }
    // If all were sent, the standby thread may be halfway through them. This call is answered after it has read the rest.
    if (calls == 33) co_await remote(on(to), control_fn<does_nothing>());
    freed.add();
}

void rests() { std::this_thread::sleep_for(20ms); }
task<void> two_rests(call_options options) { co_await when_all(remote(options, fn<rests>), remote(options, fn<rests>)); }

std::ptrdiff_t place(const std::vector<int>& order, int n) { return std::find(order.begin(), order.end(), n) - order.begin(); }

}  // namespace covey_test_priority

template struct covey::expose<covey_test_priority::notes>;
template struct covey::expose<covey_test_priority::blocks>;

namespace covey_test_priority {

/// Calls 1, 0 (low), 30 to 2 and 100 (high), made in this order, the newest first, to a peer whose thread is busy meanwhile: without priorities 100
/// would be the last, and 0 among the first.
std::vector<int> order_at(std::uint32_t credit) {
    peer_config config;
    config.call_credit = credit;
    group peers(2, config);
    peer& a = peers[0];
    const peer_id b = peers.id(1);
    begun.take();
    blocked.reset();
    freed.reset();
    made = 0;
    may_block = true;
    std::thread caller([&] { a.run(remote(on(b), blocks)); });
    REQUIRE(blocked.reaches(1));
    std::thread others([&] {
        a.run([](peer_id to, std::int64_t at_once) -> task<void> {
            std::vector<task<void>> calls;
            calls.push_back(one(priority::normal, to, 1));
            calls.push_back(one(priority::high, to, 100));
            for (int i = 2; i <= 30; ++i) calls.push_back(one(priority::normal, to, i));
            calls.push_back(one(priority::low, to, 0));
            calls.push_back(free_when_sent(to, at_once));
            co_await when_all(std::move(calls));
        }(b, std::min<std::int64_t>(credit, 33)));
    });
    caller.join();
    others.join();
    return begun.take();
}

TEST_CASE("an urgent call begins before others that came with it, a patient one after them", "[call][priority]") {
    const std::vector<int> order = order_at(1024);
    CAPTURE(order);
    REQUIRE(order.size() == 32);
    CHECK(place(order, 100) <= 6);
    CHECK(place(order, 0) >= 20);
}

TEST_CASE("an urgent call is the next that gets a slot", "[call][priority]") {
    // One slot is taken by the call that blocks.
    const std::vector<int> order = order_at(2);
    CAPTURE(order);
    REQUIRE(order.size() == 32);
    CHECK(place(order, 100) <= 6);
    CHECK(place(order, 0) >= 5);
    // But nobody waits for ever: without its turn it would surely be the last. After how many calls it is sent says waiting_line.cpp; at its
    // peer it waits for a thread, too, which takes longer where that is slow.
    CHECK(place(order, 0) < 31);
}

TEST_CASE("an urgent call that has waited for what it takes begins at once when it has that", "[call][priority]") {
    peer_config config;
    config.resources = {{"seats", 1}};
    config.links.ping_after = config.links.silence_max = patience;  // nothing else comes over that link meanwhile, so that nothing helps
    group peers(2, config);
    const call_options options{.deadline = patience / 2, .target = peers.id(1), .resources = "seats", .priority = priority::high};
    CHECK_NOTHROW(peers[0].run(two_rests(options)));
}

TEST_CASE("calls of all priorities give what they give, here too", "[call][priority]") {
    group peers(2);
    const priority how_soon = GENERATE(priority::high, priority::normal, priority::low);
    for (std::size_t i = 0; i < 2; ++i) {
        const call_options options{.target = peers.id(i), .priority = how_soon};
        CHECK(peers[0].run(remote(options, [](int n) { return n + 1; }, 1)) == 2);
        const std::vector<double> large(100'000, 1.5);
        CHECK(peers[0].run(remote(options, [](std::vector<double> v) { return v; }, large)) == large);
        const int sum = peers[0].run([](call_options o) -> task<int> {
            stream<int> all = remote(
                o,
                [](int n) -> stream<int> {
                    for (int k = 0; k < n; ++k) co_yield k;
                },
                200);
            int total = 0;
            while (const std::optional<int> each = co_await all.next()) {
                total += *each;
            }
            co_return total;
        }(options));
        CHECK(sum == 199 * 100);
    }
}

}  // namespace covey_test_priority
