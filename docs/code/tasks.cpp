// The code of tasks.md.
#include "expect.hpp"

#include <covey/covey.hpp>

#include <chrono>
#include <functional>
#include <optional>

using namespace std::chrono_literals;

// [fib]
covey::task<long> fib(int n) {
    if (n < 2) co_return n;
    const auto both = co_await covey::when_all(fib(n - 1), fib(n - 2));
    co_return std::get<0>(both) + std::get<1>(both);
}
// [/fib]

// [channel]
covey::task<void> produce(covey::channel<int>& queue) {
    for (int i = 1; i <= 10; ++i) co_await queue.send(i);  // suspends while the queue is full
    queue.close();
}

covey::task<int> consume(covey::channel<int>& queue) {
    int sum = 0;
    while (const std::optional<int> item = co_await queue.receive()) sum += *item;
    co_return sum;
}

covey::task<int> pipeline() {
    covey::channel<int> queue(4);
    const auto both = co_await covey::when_all(produce(queue), consume(queue));
    co_return std::get<1>(both);  // 55
}
// [/channel]

covey::task<void> slow() { co_await covey::schedule_after(1h); }

covey::task<void> limits_and_loops() {
    // [timeout]
    bool late = false;
    try {
        co_await covey::timeout(slow(), 10ms);
    } catch (const covey::error& e) {
        late = e.code() == covey::errc::timed_out;  // slow() has ended by now
    }
    // [/timeout]
    expect(late, "timeout");

    // [loop]
    const auto square = [](int i) { return i * i; };
    const int sum = co_await covey::parallel_reduce(0, 100, 0, std::plus{}, square);
    // [/loop]
    expect(sum == 328350, "parallel_reduce");
}

int main() {
    const long result = covey::sync_wait(fib(20));  // 6765
    expect(result == 6765, "fib");
    expect(covey::sync_wait(pipeline()) == 55, "channels");
    covey::sync_wait(limits_and_loops());
}
