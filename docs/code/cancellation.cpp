// The code of cancellation.md.
#include "expect.hpp"

#include <covey/covey.hpp>

#include <chrono>
#include <optional>
#include <string>
#include <vector>

using namespace std::chrono_literals;

covey::stream<int> readings() {
    for (int i = 1; i <= 3; ++i) {
        co_await covey::schedule_after(30ms);
        co_yield i;
    }
}

covey::task<void> poll() {
    // [poll]
    covey::stream<int> items = covey::remote_stream(covey::fn<readings>);
    int sum = 0;
    for (;;) {
        try {
            const std::optional<int> item = co_await covey::timeout(items.next(), 10ms);
            if (!item) break;
            sum += *item;
        } catch (const covey::error& e) {
            if (e.code() != covey::errc::timed_out) throw;  // otherwise, wait again
        }
    }
    // [/poll]
    expect(sum == 6, "a polled stream");
}

covey::task<void> choose() {
    covey::channel<int> numbers(1);
    covey::channel<std::string> words(1);
    co_await numbers.send(1);
    co_await words.send("one");
    // [race]
    const auto first = co_await covey::when_any(numbers.receive(), words.receive(), covey::schedule_after(1s));
    const bool is_late = first.index() == 2;  // otherwise exactly one channel has given a value
    // [/race]
    expect(!is_late && numbers.size() + words.size() == 1, "when_any");
}

int square(int x) { return x * x; }

covey::task<void> some() {
    // [some]
    std::vector<covey::future<int>> futures(10);
    for (std::size_t i = 0; i < futures.size(); ++i) futures[i] = covey::spawn(covey::fn<square>, int(i));
    int sum = 0;
    for (std::size_t left = futures.size(); left != 0;) {
        const std::vector<std::size_t> ready = co_await covey::wait_some(futures, 3, 1s);
        for (const std::size_t i : ready) sum += co_await futures[i];  // empties it, so later waits skip it
        left -= ready.size();
    }
    // [/some]
    expect(sum == 285, "wait_some");
}

covey::task<void> save(int order, int* saved) {
    co_await covey::schedule_after(50ms);
    *saved = order;
}

// [shield]
covey::task<void> save_next(covey::channel<int>* orders, int* saved) {
    const std::optional<int> order = co_await orders->receive();
    if (order) co_await covey::shield(save(*order, saved));  // finishes even if the caller is cancelled
}
// [/shield]

covey::task<int> app(covey::peer&) {
    co_await poll();
    co_await choose();
    co_await some();
    covey::channel<int> orders(1);
    int saved = 0;
    co_await orders.send(7);
    co_await covey::when_any(save_next(&orders, &saved), covey::schedule_after(10ms));
    expect((saved == 7) != (orders.size() == 1), "shield");
    co_return 0;
}

int main(int argc, char** argv) { return covey::run(argc, argv, app); }
