// The code of docs/extending.md.
#include <covey/covey.hpp>

#include <atomic>

using namespace std::chrono_literals;

// [service]
struct ticker {
    explicit ticker(covey::service_host& host) {
        host.add_maintenance([this] { ++ticks; }, 10ms);
    }
    std::atomic<int> ticks{0};
};

covey::task<int> read_ticks() {
    const covey::task_context& here = co_await covey::get_context();
    co_return covey::service_host::of(here).get<ticker>()->ticks.load();
}
// [/service]

covey::task<int> wait_for_tick(covey::peer_id id) {
    for (;;) {
        // [use]
        const int ticks = co_await covey::remote(covey::on(id), covey::control_fn<read_ticks>());
        // [/use]
        if (ticks > 0) co_return 0;
        co_await covey::schedule_after(10ms);
    }
}

int main(int argc, char** argv) {
    return covey::run(argc, argv, [](covey::peer& self) { return covey::timeout(wait_for_tick(self.members().back().id()), 60s); });
}
