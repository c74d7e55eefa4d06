// Records steps, fills a queue and commits to a volume. Once the file named by its argument exists, it records one more step and ends.
#include <covey/covey.hpp>
#include <covey/durable.hpp>

#include <cstdio>
#include <fstream>
#include <numeric>
#include <stdexcept>

namespace words {

std::string spell(int number) {
    if (number < 0) throw std::runtime_error("no <b>word</b> for that");
    return "word " + std::to_string(number);
}

covey::task<int> run(covey::peer& self) {
    using namespace std::chrono_literals;
    if (self.args().size() < 2) co_return 0;
    const auto w = co_await covey::durable::workflow::open();
    co_await w.step("first <i>é</i>", covey::fn<spell>, 1);
    std::vector<int> numbers(3000);
    std::iota(numbers.begin(), numbers.end(), 0);
    co_await w.map("all", numbers, covey::fn<spell>);
    try {
        co_await w.step("broken", {.record_failure = true}, covey::fn<spell>, -1);
    } catch (const covey::durable::step_failed&) {
        // It is recorded.
    }
    const auto inbox = co_await covey::durable::queue<int>::open("in box");
    for (int i = -1; i < 3; ++i) co_await inbox.push(i);
    const auto taken = co_await inbox.pop(1h);
    const auto volume = co_await covey::durable::volume::mount("mounted");
    std::ofstream(volume.path("note")) << "from C++";
    co_await volume.commit();
    std::puts("waiting");
    std::fflush(stdout);
    while (!std::ifstream(self.args()[1])) co_await covey::schedule_after(50ms);
    co_await inbox.ack(taken);
    co_await w.step("last", covey::fn<spell>, 2);
    co_return 0;
}

}  // namespace words

int main(int argc, char** argv) { return covey::run(argc, argv, words::run); }
