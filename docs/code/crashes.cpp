// The code of docs/concepts/crashes.md.
#include <covey/covey.hpp>

#include <cstdio>
#include <cstdlib>
#include <vector>

#include <sys/resource.h>

int decode(int input) {
    if (input == 3) std::abort();
    return input;
}

covey::task<int> decode_all() {
    // [map]
    const std::vector<int> inputs{1, 2, 3, 4};
    const auto results = co_await covey::try_map(inputs, covey::fn<decode>);
    int sum = 0;
    for (const covey::result<int>& each : results) {
        try {
            sum += each.value();
        } catch (const covey::crash_error& e) {
            std::printf("skipped an input: signal %d\n", e.signal());
        }
    }
    // [/map]
    co_return sum == 7 ? 0 : 1;
}

int main(int argc, char** argv) {
    const rlimit no_core{};
    setrlimit(RLIMIT_CORE, &no_core);
    return covey::run(argc, argv, [](covey::peer&) { return decode_all(); });
}
