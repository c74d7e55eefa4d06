// What a caller sees when something goes wrong far away, and what it can do about it.
#include <covey/covey.hpp>

#include <chrono>
#include <csignal>
#include <cstdio>
#include <stdexcept>
#include <string>
#include <vector>

using namespace std::chrono_literals;

int half(int x) {
    if (x % 2 != 0) throw std::domain_error(std::to_string(x) + " has no half");
    return x / 2;
}

covey::task<int> sleep_long() {
    co_await covey::schedule_after(1h);
    co_return 0;
}

struct busy : std::runtime_error {
    using runtime_error::runtime_error;
};
int ask_thrice() {
    static int asked = 0;
    if (++asked < 3) throw busy("not now");
    return asked;
}

void crash() { std::raise(SIGKILL); }

template struct covey::expose<half>;
template struct covey::expose<sleep_long>;
template struct covey::expose<ask_thrice>;
template struct covey::expose<crash>;

covey::task<int> run(covey::peer& self) {
    const covey::peer_id there = self.members().back().id();

    try {
        co_await covey::remote(covey::on(there), half, 7);
    } catch (const covey::remote_error& e) {
        std::printf("it throws:         %s, \"%s\"\n", e.type_name().c_str(), e.message().c_str());
    }

    try {
        co_await covey::remote(covey::on(there, {.deadline = 50ms}), sleep_long);  // which is told to stop
    } catch (const covey::error& e) {
        std::printf("it takes too long: %s\n", e.code().message().c_str());
    }

    const int asked = co_await covey::remote(covey::on(there, {.retries = 5, .retry_if = covey::threw<busy>}), ask_thrice);
    std::printf("it is busy:        asked %d times\n", asked);

    const std::vector<int> numbers{2, 7, 8};
    std::printf("some fail:        ");
    for (const covey::result<int>& each : co_await covey::try_map(numbers, half)) {
        if (each) {
            std::printf(" %d", *each);
        } else {
            std::printf(" -");
        }
    }
    std::puts("");

    if (self.members().size() == 1) {
        std::puts("it dies:           nobody is here whom this program could lose: peerd run -n 3 failures");
        co_return 0;
    }
    try {
        co_await covey::remote(covey::on(there), crash);
    } catch (const covey::error& e) {
        std::printf("it dies:           %s\n", e.code().message().c_str());
    }
    const std::vector<int> more(100, 84);
    const std::vector<int> still = co_await covey::map(more, half);
    std::printf("the others go on:  %zu answers, the last is %d\n", still.size(), still.back());
    co_return 0;
}

int main(int argc, char** argv) { return covey::run(argc, argv, run); }
