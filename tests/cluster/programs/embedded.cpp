// A program with its own main(), for embedded.cpp. Its argument selects what it does.
#include <covey/covey.hpp>

#include <condition_variable>
#include <cstdio>
#include <mutex>
#include <thread>

#include <unistd.h>

namespace {

std::atomic<int> factor{0};

int scale(int x) { return x * factor; }

void load(covey::peer& self) {
    if (self.args().back() == "no-model") throw std::runtime_error("cannot open the model");
    if (self.args().back() == "bad-worker" && std::getenv("COVEY_JOIN") != nullptr) throw std::runtime_error("no model here");
    std::this_thread::sleep_for(std::chrono::milliseconds(100));
    factor = 7;
}

int application(covey::peer& self) {
    if (::gettid() != ::getpid()) return 3;
    std::printf("listening %s\n", to_string(self.address()).c_str());
    std::fflush(stdout);
    if (self.args().back() == "idle") {
        // Not a future: ThreadSanitizer holds back a signal while its thread waits in a raw futex call.
        std::mutex mutex;
        std::condition_variable changed;
        bool has_ended = false;
        const covey::stop_callback on_signal(self.root_context().stop, [&] {
            const std::lock_guard lock(mutex);
            has_ended = true;
            changed.notify_one();
        });
        std::unique_lock lock(mutex);
        changed.wait(lock, [&has_ended] { return has_ended; });
        lock.unlock();
        std::this_thread::sleep_for(std::chrono::milliseconds(200));
        std::puts("cleaned up");
        return 0;
    }
    if (self.args().back() != "now") self.run(self.wait_for_members(3, std::chrono::seconds(60)));
    int sum = 0;
    std::thread([&] {
        for (const covey::member& each : self.members()) sum += self.run(covey::remote(covey::on(each.id()), covey::fn<scale>, 2));
    }).join();
    return sum;
}

/// Returns 42 if a call that ends its worker's process is repeated on the replacement.
int outlive_a_worker(covey::peer& self) {
    self.run(self.wait_for_members(2, std::chrono::seconds(60)));
    const covey::peer_id first = self.members().back().id();
    const auto answer = [first](covey::context& ctx) {
        if (ctx.self() == first) std::_Exit(3);
        return 42;
    };
    return self.run(self.remote(answer));
}

}  // namespace

int main(int argc, char** argv) {
    const std::string_view mode = argv[argc - 1];
    if (!mode.starts_with("own-peer")) return covey::run(argc, argv, application, {.on_start = load});
    covey::peer_config config = covey::peer_config::from_environment();
    config.args.assign(argv, argv + argc);
    factor = 7;
    // [serve]
    covey::peer self(config);
    if (config.role == covey::member_role::serve) return covey::serve_until_job_ends(self);
    // [/serve]
    return mode == "own-peer" ? application(self) : outlive_a_worker(self);
}
