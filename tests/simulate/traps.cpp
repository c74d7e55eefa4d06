// A program for --covey-simulate. Its argument chooses what it does wrong, or what the simulator has to notice.
#include <covey/covey.hpp>
#include <covey/process.hpp>
#include <covey/sim.hpp>
#include <covey/storage.hpp>

#include <chrono>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <random>
#include <string>
#include <thread>

namespace {

using namespace std::chrono_literals;
using covey::fn;
using covey::task;

int runs = 0;

std::uint64_t echo(std::uint64_t number) { return number; }
void kill_own_peer() { static_cast<void>(std::raise(SIGKILL)); }

task<int> use_real_things(covey::peer* self, std::string mode) {
    const covey::call_options other = covey::on(self->members().back().id());
    if (mode == "random") co_await covey::schedule_after(std::chrono::microseconds(std::random_device()() % 100'000));
    if (mode == "clock") co_await covey::schedule_after(std::chrono::steady_clock::now().time_since_epoch() % 100ms);
    if (mode == "data") co_await covey::remote(other, fn<echo>, std::uint64_t{std::random_device()()});
    if (mode == "thread") {
        covey::event done;
        std::thread setter([&done] {
            std::this_thread::sleep_for(10ms);
            done.set();
        });
        co_await done.wait();
        setter.join();
    }
    if (mode == "pool") co_await covey::starts_on(covey::default_pool(), self->next_change(0));
    if (mode == "run") self->run(self->next_change(0));
    if (mode == "peer") const covey::peer second{covey::peer_config()};
    if (mode == "command") {
        const covey::command nothing("true");
        try {
            co_await covey::process::run(nothing);
        } catch (const covey::error&) {
            std::puts("caught");
        }
    }
    if (mode == "storage") {
        const auto blobs = covey::storage::store::open(self->args()[2]);
        const bool is_new = co_await blobs.create("key", covey::as_bytes_view("value"));
        const auto all = co_await covey::storage::store::open(self->args()[2] + "/").list();
        co_return is_new&& all.size() == 1 ? 0 : 1;
    }
    co_return 0;
}

task<int> end_badly(covey::peer* self, std::string mode) {
    const covey::call_options other = covey::on(self->members().back().id());
    if (mode == "global") co_return ++runs == 1 ? 0 : 1;
    if (mode == "spin") std::this_thread::sleep_for(1h);
    if (mode == "exit") std::exit(0);  // NOLINT(concurrency-mt-unsafe)
    if (mode == "file") co_return std::filesystem::create_directory(std::filesystem::temp_directory_path() / "new") ? 0 : 1;
    if (mode == "kill_main") kill_own_peer();
    try {
        if (mode == "kill") co_await covey::remote(other, fn<kill_own_peer>);
        if (mode == "abort") co_await covey::remote(other, fn<echo>, std::uint64_t{1});
    } catch (const covey::error&) {
        std::puts("the peer is gone");
        if (mode == "abort") std::abort();
        co_return 0;
    }
    co_return mode == "kill" ? 1 : 0;
}

task<int> trap(covey::peer* self) {
    const int first = co_await use_real_things(self, self->args()[1]);
    const int second = co_await end_badly(self, self->args()[1]);
    co_return first + second;
}

}  // namespace

int main(int argc, char** argv) {
    if (std::string(argv[argc - 1]) == "function") return covey::run(argc, argv, [](covey::peer&) { return 0; });
    const auto job = [](covey::peer& self) { return trap(&self); };
    if (argc == 3 && std::string(argv[1]) == "in_test") return covey::sim::check(job, {.peer = {.args = {argv[0], argv[2]}}}) ? 0 : 1;
    return covey::run(argc, argv, job);
}
