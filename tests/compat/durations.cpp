// Uses of durations in options and functions that compiled in version 0.4.
#include <covey/covey.hpp>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdio>
#include <functional>
#include <optional>
#include <type_traits>
#include <utility>

using namespace std::chrono_literals;

static_assert(std::is_same_v<covey::duration, std::chrono::nanoseconds>);
static_assert(std::is_aggregate_v<covey::call_options> && std::is_trivially_destructible_v<covey::call_options>);
constexpr covey::call_options fixed{2s, 3};
static_assert(covey::on(covey::peer_id{1}, fixed).deadline == 2s && covey::call_options{{}, 3}.deadline.count() == 0);

void twice(covey::duration& length) { length *= 2; }
std::int64_t count_of(covey::duration length) { return length.count(); }
struct settings {
    int number = 0;
    decltype(covey::call_options::deadline) limit{};
};
settings echo(settings given) { return given; }
covey::task<int> one() { co_return 1; }

covey::task<int> app(covey::peer& self) {
    int wrong = 0;
    const auto check = [&wrong](bool is_right) { wrong += is_right ? 0 : 1; };
    covey::call_options options{.deadline = 2s};
    const covey::call_options& read = options;
    const covey::duration second = 1s;
    covey::duration other = 30s;

    check(read.deadline == 2s && read.deadline > second && second < read.deadline && read.deadline != covey::duration::zero());
    check(read.deadline + 1s == 3s && 2 * read.deadline == 4s && read.deadline / 2 == 1s && -read.deadline == -2s);
    check(read.deadline / 1ms == 2000 && 4s / read.deadline == 2 && read.deadline / fixed.deadline == 1 && 3s % read.deadline == 1s);
    check(std::chrono::duration_cast<std::chrono::milliseconds>(read.deadline).count() == 2000);
    check(std::chrono::duration<double>(read.deadline).count() == 2.0);
    check(std::min(read.deadline, second) == 1s && std::max(second, read.deadline) == 2s && std::min(read.deadline, other - second) == 2s);
    check(std::min<covey::duration>(read.deadline, 5s) == 2s && std::max({read.deadline, second, other}) == 30s);
    check(std::clamp(read.deadline, second, other) == 2s && &std::min(read.deadline, other) == &read.deadline);
    check((wrong == 0 ? read.deadline : second) == 2s && (wrong == 0 ? options.deadline : covey::duration::zero()) == 2s);
    check((wrong == 0 ? read.deadline : 5s) == 2s);
    const std::optional<covey::duration> maybe = read.deadline;
    check(maybe == 2s && maybe.value_or(read.deadline) == 2s);

    covey::duration* const address = &options.deadline;
    twice(options.deadline);
    options.deadline += 1s;
    check(*address == 5s);
    std::swap(options.deadline, other);
    check(options.deadline == 30s && other == 5s);
    auto copy = options.deadline;
    copy = std::min(copy, second);
    options.deadline = {};
    check(copy == 1s && options.deadline.count() == 0);

    const std::atomic<covey::duration> shared{10s};
    const auto sleep = &covey::schedule_after;
    co_await sleep(1ms);
    co_await covey::schedule_after({});
    const int first = co_await covey::timeout(one(), shared);
    check(first == 1);
    co_await std::invoke(&covey::peer::wait_for_members, self, 3, 30s);
    void (covey::peer::* const leave)(covey::duration) = &covey::peer::leave;
    const std::function<bool(covey::peer&, covey::duration)> drain = &covey::peer::drain;
    static_cast<void>(leave);
    check(drain != nullptr);

    const covey::call_options there = covey::on(self.members().back().id());
    const std::int64_t count = co_await covey::remote(there, covey::fn<count_of>, fixed.deadline);
    check(count == 2'000'000'000);
    const settings sent{7, 3s};
    const settings received = co_await covey::remote(there, covey::fn<echo>, sent);
    check(received.number == 7 && received.limit == 3s);
    check(covey::wire::type_schema<decltype(settings::limit)>() == covey::wire::type_schema<covey::duration>());

    std::printf("durations: %d wrong\n", wrong);
    co_return wrong;
}

int main(int argc, char** argv) { return covey::run(argc, argv, app); }
