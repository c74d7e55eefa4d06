// A job to look at, with a map, an actor, an object, exceptions and output. It runs until it is stopped. With the argument "idle" it
// only waits, and with "busy" it computes all the time.
#include <covey/covey.hpp>

#include <chrono>
#include <cstdio>
#include <ctime>
#include <numeric>
#include <stdexcept>
#include <string_view>
#include <thread>
#include <vector>

namespace {

bool is_idle = false;
bool is_busy = false;

}  // namespace

namespace tiles {

struct totals {
    int add(int n) { return sum += n; }
    int sum = 0;
};

/// Occupies its thread, mostly by sleeping.
int render(int tile) {
    for (const std::clock_t end = std::clock() + CLOCKS_PER_SEC / (is_busy ? 200 : 2000); std::clock() < end;) {}
    if (!is_busy) std::this_thread::sleep_for(std::chrono::milliseconds(50));
    if (tile % 500 == 7) throw std::runtime_error("damaged tile");
    return 1;
}

void announce(int batch) {
    std::printf("batch %d: fetched <b>tiles</b> from <img src=x onerror=\"document.title='injected'\">\n", batch);
    std::fputs("warning: </script><script>document.title='injected'</script> &amp; \x1b[2J\xff\n", stderr);
}

}  // namespace tiles

namespace {

covey::task<int> render_forever(covey::peer& self) {
    std::puts("started");
    std::fflush(stdout);
    while (is_idle) co_await covey::schedule_after(std::chrono::seconds(1));
    const auto totals = co_await covey::spawn_actor<tiles::totals>({.target = self.id(), .name = "totals"});
    const std::vector<char> bytes(std::size_t{16} << 20, 'x');
    const auto atlas = co_await covey::put(bytes);
    std::vector<int> inputs(2000);
    std::iota(inputs.begin(), inputs.end(), 0);
    for (int batch = 0;; ++batch) {
        const std::vector<covey::member> members = self.members();
        try {
            for (const covey::member& m : members) co_await covey::remote(covey::on(m.id()), covey::fn<tiles::announce>, batch);
        } catch (const covey::error&) {
            // The test has killed a worker.
        }
        const auto results = co_await covey::try_map(inputs, covey::fn<tiles::render>);
        co_await totals.call<&tiles::totals::add>(static_cast<int>(results.size()));
    }
}

}  // namespace

int main(int argc, char** argv) {
    is_idle = argc > 1 && std::string_view(argv[1]) == "idle";
    is_busy = argc > 1 && std::string_view(argv[1]) == "busy";
    return covey::run(argc, argv, render_forever);
}
