// A deployment behind HTTP, with routes through which load.cpp controls it.
#include <covey/covey.hpp>
#include <covey/http.hpp>
#include <covey/serve.hpp>

#include <cstdlib>
#include <iostream>

#include <unistd.h>

using namespace std::chrono_literals;

struct product {
    int value = 0;
    int pid = 0;
};

class multiplier {
public:
    explicit multiplier(int factor) : m_factor(factor) {
        if (factor < 0) throw std::runtime_error("no weights");
    }
    /// Aborts on -1 and on its negated process id, and on 0 waits until it is cancelled.
    covey::task<std::vector<product>> times(std::span<const int> batch) const {
        std::vector<product> all;
        for (const int x : batch) {
            if (x == -1) std::cout << "!" << std::endl;
            if (x == -1 || x == -getpid()) std::abort();
            if (x == 0) co_await covey::schedule_after(1h);
            all.push_back({m_factor * x, getpid()});
        }
        co_await covey::schedule_after(20ms);
        co_return all;
    }
    using batched = covey::methods<&multiplier::times>;

private:
    int m_factor;
};

covey::http::routes make_routes(const covey::serve::service<multiplier>& service) {
    covey::http::routes routes;
    routes.get<&multiplier::times>("/times/{x}", service);
    routes.get("/status", [service] { return service.status(); });
    routes.post("/update/{factor}", [service](int factor) { return service.update(factor); });
    routes.post("/resize/{count}", [service](std::uint32_t count) { return service.resize(count, count); });
    return routes;
}

covey::task<void> run_site(covey::peer& self) {
    const covey::serve::options options{.name = "multiplier",
                                        .min_instances = 0,
                                        .max_instances = 4,
                                        .max_concurrency = 2,
                                        .max_queued = 2,
                                        .idle_timeout = 1s,
                                        .max_batch_wait = 30ms,
                                        .rollback_window = 100ms};
    const auto service = co_await covey::serve::deploy<multiplier>(options, 2);
    const covey::http::routes routes = make_routes(service);
    const covey::http::server server = co_await covey::http::start({.bind = "127.0.0.1:0"}, routes);
    std::cout << "pid " << getpid() << "\nmesh " << to_string(self.address()) << "\nurl " << server.url() << std::endl;
    co_await server.wait();
}

int main(int argc, char** argv) { return covey::run(argc, argv, run_site); }
