// Three peers with calls that wait for four different reasons, for who asks why: `waits main`, then `waits gpu SEED` and `waits narrow SEED`.
#include <covey/covey.hpp>

#include <chrono>
#include <cstdio>
#include <string>
#include <utility>
#include <vector>

namespace waits {

using namespace std::chrono_literals;

covey::task<void> stay() { co_await covey::schedule_after(1h); }
void compute() {
    const auto end = std::chrono::steady_clock::now() + 30ms;
    while (std::chrono::steady_clock::now() < end) static_cast<void>(0);
}

covey::peer_id find(covey::peer& self, const std::string& name) {
    for (const covey::member& m : self.members()) {
        if (m.name() == name) return m.id();
    }
    return {};
}

covey::task<void> keep_all_busy() {
    for (;;) {
        std::vector<covey::task<void>> calls;
        for (int i = 0; i < 200; ++i) calls.push_back(covey::remote(compute));
        co_await covey::when_all(std::move(calls));
    }
}

covey::task<void> run(covey::peer& self) {
    co_await self.wait_for_members(3, 30s);
    const covey::peer_id narrow = find(self, "narrow");
    std::vector<covey::task<void>> all;
    all.push_back(covey::remote({.gpus = 1}, stay));
    all.push_back(covey::remote({.gpus = 1}, stay));
    for (int i = 0; i < 3; ++i) all.push_back(covey::remote(covey::on(narrow), stay));  // it takes two at a time
    all.push_back(keep_all_busy());
    std::puts("waiting");
    std::fflush(stdout);
    co_await covey::when_all(std::move(all));
}

}  // namespace waits

template struct covey::expose<waits::stay>;
template struct covey::expose<waits::compute>;

int main(int argc, char** argv) {
    covey::peer_config config;
    config.cluster = covey::peer_config::from_environment().cluster;
    config.threads = 1;
    config.name = argc > 1 ? argv[1] : "main";
    if (argc > 2) config.join = {argv[2]};
    if (config.name == "gpu") config.gpus = 1;
    if (config.name == "narrow") config.call_credit = 2;
    covey::peer self(config);
    std::printf("at %s\n", to_string(self.address()).c_str());
    std::fflush(stdout);
    self.run(argc > 2 ? waits::stay() : waits::run(self));
}
