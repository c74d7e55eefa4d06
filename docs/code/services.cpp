// The code of docs/how-to/extending.md, and the metrics of docs/how-to/observability.md.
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

// [metrics]
const covey::metrics::histogram row_bytes("app_row_bytes", "Row sizes.", {}, {100, 1e4, 1e6});

void count_row(const std::string& table, const std::string& row) {
    covey::metrics::counter("app_rows_total", "Rows read.", {{"table", table}}).add();
    row_bytes.observe(static_cast<double>(row.size()));
}
// [/metrics]

int main(int argc, char** argv) {
    count_row("orders", "1,2,3");
    if (covey::metrics::counter("app_rows_total", "", {{"table", "orders"}}).value() != 1) return 1;
    return covey::run(argc, argv, [](covey::peer& self) { return covey::timeout(wait_for_tick(self.members().back().id()), 60s); });
}
