// Programs of version 0.4 that rely on the exact type of an option, or on a deadline that overflows.
#include <covey/actor/lease.hpp>
#include <covey/covey.hpp>

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <type_traits>

using namespace std::chrono_literals;

template <class Options>
constexpr bool has_plain_deadline = std::is_same_v<decltype(Options::deadline), covey::duration>;
static_assert(has_plain_deadline<covey::call_options>);
static_assert(has_plain_deadline<covey::map_options>);
static_assert(has_plain_deadline<covey::gang_options>);
static_assert(has_plain_deadline<covey::lease_options>);

template <class T>
T smaller(T a, T b) {
    return b < a ? b : a;
}

covey::task<int> nap() {
    co_await covey::schedule_after(1ms);
    co_return 1;
}

covey::task<int> app(covey::peer& self) {
    int wrong = 0;
    const auto check = [&wrong](bool is_right) { wrong += is_right ? 0 : 1; };
    const covey::call_options options{.deadline = 2s};
    const covey::duration second = 1s;
    covey::duration covey::call_options::* const field = &covey::call_options::deadline;
    check(std::ranges::min(options.deadline, second) == 1s && smaller(options.deadline, second) == 1s && options.*field == 2s);
    check((wrong == 0 ? options.deadline : covey::duration(3s)) == 2s);

    // What `.deadline = std::chrono::seconds::max()` comes to.
    const covey::call_options unlimited{.deadline = -1s, .target = self.members().back().id()};
    const int result = co_await covey::remote(unlimited, covey::fn<nap>);
    check(result == 1);

    std::printf("options: %d wrong\n", wrong);
    co_return wrong;
}

int main(int argc, char** argv) { return covey::run(argc, argv, app); }
